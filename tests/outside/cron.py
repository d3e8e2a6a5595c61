"""Compare a node's cron times with cronsim and Python's zoneinfo around clock changes.

pip install cronsim tzdata
python tests/outside/cron.py target/debug/chronon [CASES]
"""

import json
import random
import subprocess
import sys
import zoneinfo
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import takewhile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

import suite
from cronsim import CronSim
from launcher import ENVIRONMENT, dev_node

TOPIC = "cron-check"
DAY = timedelta(days=1)


def ask(node, *words):
    """Run a command and return its JSON answer."""
    command = [node.binary, "-o", "json", *words, "--server", node.address("grpc")]
    return json.loads(subprocess.check_output(command, env=ENVIRONMENT, timeout=60))


def changes(zone):
    """List the days of 2022 to 2024 on which the zone's offset changes."""
    days = [datetime(2022, 1, 1, tzinfo=UTC) + nth * DAY for nth in range(3 * 365)]
    return [
        day for day in days if day.astimezone(zone).utcoffset() != (day + DAY).astimezone(zone).utcoffset()
    ]


def draw(dice):
    """Draw an expression that both sides classify alike.

    cronsim follows elapsed time only if the minute or hour starts with a star, so a step has one.
    """
    minute = dice.choice(["0", "30", "15,45", "0-2", "59", "0,30", "*/20"])
    hour = dice.choice(["0", "1", "2", "3", "23", "0,12", "2,14", "0-4", "1-3,22-23", "*", "*/2"])
    date = dice.choice(["* * *", "* * *", "* * SUN", "* * 5-6", "L * *", "25-31 * SUN", "* * 0L", "* * 0#1"])
    return f"{minute} {hour} {date}"


def main():
    with dev_node(sys.argv[1]) as node:
        suite.test(compare, partial(ask, node))


def compare(chronon):
    """Backfill each case on the node, and compare the ids that it published."""
    zoneinfo.reset_tzpath([])  # The tzdata package is usually newer than the system's table.
    dice = random.Random(1)
    zones = [zoneinfo.ZoneInfo(name) for name in sorted(zoneinfo.available_timezones())]
    zones = [(zone, days) for zone in zones if (days := changes(zone))]
    expected, cases = [], []
    chronon("topic", "create", TOPIC)
    for number in range(int(sys.argv[2]) if len(sys.argv) > 2 else len(zones)):
        zone, days = zones[number % len(zones)]
        expression, day = draw(dice), dice.choice(days)
        start, end = day - DAY / 4, day + DAY * 1.25
        times = (at.astimezone(UTC) for at in CronSim(expression, (start - DAY).astimezone(zone)))
        expected.append({at for at in takewhile(end.__ge__, times) if at >= start})
        cases.append(f"{expression!r} in {zone} on {day:%F}")
        chronon("publish", TOPIC, "x", "--id", str(number), "--cron", expression, "--zone", zone.key)
        chronon(
            "schedule", "backfill", TOPIC, str(number), "--from", start.isoformat(), "--to", end.isoformat()
        )
        chronon("schedule", "delete", TOPIC, str(number))

    found = [set() for _ in cases]
    for event in chronon("event", "list", TOPIC, "--state", "ready"):
        number, instant = event["id"].split("@")
        if (at := datetime.fromisoformat(instant)).year < 2026:
            found[int(number)].add(at)
    differing = [row for row in zip(cases, found, expected, strict=True) if row[1] != row[2]]
    for case, ours, theirs in differing:
        print(case, "| only Chronon:", *sorted(ours - theirs), "| only cronsim:", *sorted(theirs - ours))
    print(
        f"{len(cases)} cases, {len(zones)} zones, {sum(map(len, found))} instants, {len(differing)} cases differ"
    )
    assert not differing


if __name__ == "__main__":
    suite.script(main)
