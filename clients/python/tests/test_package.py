from datetime import timedelta
from importlib.resources import files

import pytest
from chronon.testing import DevNode


def test_the_package_is_marked_as_typed():
    assert files("chronon").joinpath("py.typed").is_file()


def test_a_month_of_a_schedule_happens_in_order(chronon_node, chronon_client):
    schedule = chronon_client.schedules.set("reports", "daily", cron="0 9 * * *", count=30)
    chronon_node.advance(timedelta(days=30))
    with chronon_client.consume("reports", "test", until_idle=True) as deliveries:
        due = [delivery.due for delivery in deliveries]
    assert due == [schedule.next[0] + timedelta(days=day) for day in range(30)]


def test_a_node_that_cannot_start_says_why(tmp_path):
    with pytest.raises(FileNotFoundError, match="CHRONON_BINARY"):
        DevNode(tmp_path / "none")
    with pytest.raises(RuntimeError, match="--nonsense"):
        DevNode(args=["--nonsense"])
