"""The page that `chronon-sim replay --html` writes, in a real browser, by hand and by eye.

usage: picture.py CHROMIUM FAILING.html [SCREENSHOTS_DIR]

The page must open at the failure and say who broke what; time must move, groups and ops must be filtered, and a click must tell what
a step says and what its node is after it. It must neither complain nor ask the network for anything.
"""

import os
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

import suite
from chromium import Tab
from waiting import until

LANES = "document.getElementById('lanes')"
STEP = "document.querySelector('#step h2').textContent"


def main(program, page, shots=None):
    for scheme in ("light", "dark"):
        with Tab(program, scheme=scheme) as tab:
            tab.open(page)
            suite.test(opens_at_the_failure, tab, name=f"picture.opens_in_{scheme}")
            shoot(tab, shots, f"{scheme}-opened")
            if scheme == "light":
                for test in (scrubs, zooms, filters, tells_why, tells_of_a_step):
                    suite.test(test, tab)
                    shoot(tab, shots, test.__name__)
            assert not tab.complaints, tab.complaints


def shoot(tab, shots, name):
    if shots:
        os.makedirs(shots, exist_ok=True)
        tab.screenshot(os.path.join(shots, f"{name}.png"))


def opens_at_the_failure(tab):
    tab.wait("document.querySelector('#step pre')")
    said = tab.get("document.getElementById('headline').textContent")
    assert said.startswith("Node ") and " broke " in said, said
    assert tab.get("document.getElementById('promise').textContent").startswith("The promise: ")
    assert tab.get("document.getElementById('why').textContent").startswith("Why: until ")
    # The step that broke it is selected, and the story ends with it.
    node = said.split(" broke ")[0].lower()
    assert tab.get(STEP).startswith(node), (said, tab.get(STEP))
    assert tab.get("document.querySelector('#story li:last-child').className") == "end"


def scrubs(tab):
    before = picture(tab)
    x, y, width, height = box(tab, "overview")
    tab.drag(x + width * 0.9, y + height / 2, x + width * 0.4, y + height / 2)
    changed(tab, before)


def zooms(tab):
    before = picture(tab)
    x, y, width, height = box(tab, "lanes")
    tab.mouse("Wheel", x + width / 2, y + height / 2, deltaX=0, deltaY=-600)
    changed(tab, before)
    before = picture(tab)
    tab.get("document.getElementById('to-failure').click()")
    changed(tab, before)


def filters(tab):
    before = picture(tab)
    choose(tab, "op", "1")
    changed(tab, before)
    choose(tab, "op", "")
    told = "document.querySelector('#story ol').textContent"
    group, story = tab.get("document.getElementById('group').value"), tab.get(told)
    tab.get(f"document.getElementById('group').selectedIndex = {2 if group == '1' else 1}")
    tab.get("document.getElementById('group').dispatchEvent(new Event('change'))")
    assert tab.get(told) != story, "another group has another story"
    tab.get(f"document.getElementById('group').value = '{group}'")
    tab.get("document.getElementById('group').dispatchEvent(new Event('change'))")


def tells_why(tab):
    before = tab.get(STEP)
    tab.get("document.querySelector('#why button').click()")
    tab.wait(f"{STEP} !== {before!r}")


def tells_of_a_step(tab):
    tab.get("document.getElementById('to-failure').click()")
    x, y, width, height = box(tab, "lanes")
    selected = tab.get("document.getElementById('step').dataset.step")
    tip = "document.getElementById('tip')"
    for place in range(int(x + 120), int(x + width), 5):
        for lane in range(int(y + 60), int(y + height), 60):
            tab.mouse("Moved", place, lane)
            said = tab.get(f"{tip}.hidden ? '' : {tip}.textContent")
            if " node " not in said or ": node" not in said:
                continue
            tab.click(place, lane)
            tab.wait(f"document.getElementById('step').dataset.step !== '{selected}'")
            # The tip gives the time, and then what the title says.
            assert tab.get(STEP) == said.split(": ", 1)[1], (tab.get(STEP), said)
            assert tab.get("document.querySelector('#step pre').textContent").strip()
            assert "After it, node" in tab.get("document.getElementById('step').textContent")
            return
    raise AssertionError("no step is to be found")


def choose(tab, field, value):
    tab.get(f"document.getElementById('{field}').value = '{value}'")
    tab.get(f"document.getElementById('{field}').dispatchEvent(new Event('input'))")


def box(tab, name):
    return tab.get(f"(({{x, y, width, height}}) => [x, y, width, height])(document.getElementById('{name}').getBoundingClientRect())")


def picture(tab):
    drawn = f"new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => done({LANES}.toDataURL()))))"
    return tab.get(drawn)


def changed(tab, before):
    until(lambda: picture(tab) != before, "the picture changes")


if __name__ == "__main__":
    suite.script(main, *sys.argv[1:])
