"""Tests that the HTML report of a run with brokers follows one event.

usage: event_steps.py CHROMIUM REPORT.html
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

import suite
from chromium import Tab


def main(program, page):
    with Tab(program, scheme="light") as tab:
        tab.open(page)
        tab.wait("document.getElementById('event').options.length > 1")
        assert not tab.get("document.getElementById('event-label').hidden")
        choose_event(tab, 1)
        assert tab.get("document.querySelector('#story h2').textContent") == "Event e1"
        steps = tab.get("[...document.querySelectorAll('#story li')].map((step) => step.textContent)")
        assert "published" in steps[0] and "status 200" in steps[-1], steps

        delivery = next(index for index, step in enumerate(steps) if "posted" in step)
        tab.get(f"document.querySelectorAll('#story li button')[{delivery}].click()")
        op = tab.get("document.getElementById('op').value")
        assert f"op {op})" in steps[delivery], (op, steps[delivery])

        select_the_moment_of(tab, 0)

        choose_event(tab, 0)
        assert tab.get("document.querySelector('#story h2').textContent") != "Event e1"
        lines = tab.get("[...document.querySelectorAll('#story li button')].map((line) => line.textContent)")
        select_the_moment_of(tab, next(index for index, line in enumerate(lines) if "fault: " in line))

        tab.page.set_viewport_size({"width": 390, "height": 800})
        box = tab.page.locator("#lanes").bounding_box()
        assert box["width"] == 390 and box["height"] > 300, box
        assert tab.get("document.documentElement.scrollWidth") <= 390
        assert not tab.complaints, tab.complaints
    print(f"followed an event through {len(steps)} steps")


def select_the_moment_of(tab, index):
    """Clicks a line of the timeline, and waits until the panel describes a step at its time."""
    line = tab.page.locator("#story li button").nth(index)
    seconds = float(line.locator("time").text_content().removesuffix(" s"))
    line.click()
    shown = "parseFloat(document.querySelector('#step .when').textContent.slice(3))"
    tab.wait(f"Math.abs({shown} - {seconds}) < 0.02")


def choose_event(tab, index):
    tab.get(f"document.getElementById('event').selectedIndex = {index}")
    tab.get("document.getElementById('event').dispatchEvent(new Event('change'))")


if __name__ == "__main__":
    suite.single(main, *sys.argv[1:])
