"""A task gets and returns the types that it declares."""

import dataclasses
import enum
import sys
import uuid
from collections.abc import Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any, NotRequired, TypedDict

import pytest
from chronon import MissingResultError
from pydantic import BaseModel, ConfigDict, Field, SecretStr


class Plan(enum.Enum):
    PRO = "pro"


@dataclasses.dataclass
class Line:
    sku: uuid.UUID
    price: Decimal


@dataclasses.dataclass
class GiftLine(Line):
    note: str = ""


class Order(BaseModel):
    model_config = ConfigDict(strict=True)
    lines: list[Line]
    placed: datetime = Field(alias="placedAt")


class Letter(TypedDict):
    day: date
    replies: NotRequired[list["Letter"]]


LINE = Line(uuid.uuid4(), Decimal("10.10"))
NOW = datetime.now(UTC)


def echo_of(tasks, hint):
    def echo(value):
        return value

    echo.__annotations__ = {"value": hint, "return": hint}
    return tasks.task(name=uuid.uuid4().hex)(echo)


def test_values_arrive_and_return_as_they_were_sent(tasks):
    values = [
        *[
            (type(each), each)
            for each in (LINE.sku, LINE.price, NOW, NOW.date(), timedelta(days=2), Plan.PRO, LINE)
        ],
        (Order, Order(lines=[LINE], placedAt=NOW)),
        (dict[int, tuple[Plan, bytes]], {7: (Plan.PRO, b"\xff\0")}),
        (set[date] | None, {NOW.date()}),
        (list[Letter], [{"day": NOW.date(), "more": 1}]),
        (int, 2**70),
    ]
    calls = [echo_of(tasks, hint).enqueue(value) for hint, value in values]
    tasks.drain()
    for call, (_, value) in zip(calls, values, strict=True):
        assert (call.result(), type(call.result())) == (value, type(value))
    assert str(calls[1].result()) == "10.10"


def test_the_json_form_of_any_caller_is_converted(tasks, client, topic):
    seen = []

    @tasks.task
    def charge(price: Decimal, count: int, **days: date):
        seen.append((price * count, days))

    charge.enqueue("19.99", 2)
    payload = '{"price": 0.1234567890123456789, "count": 1, "due": "2030-01-05"}'
    client.publish(topic, payload, meta={"task": "charge"})
    tasks.drain()
    assert seen == [(Decimal("39.98"), {}), (Decimal("0.1234567890123456789"), {"due": date(2030, 1, 5)})]


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Plan, "nonsense"),
        (Line, {"sku": "x"}),
        (int, "7"),
        (bytes, "text"),
        (Annotated[int, Field(gt=0)], 0),
        (float | None, float("nan")),
        (dict[str, Any], {"at": NOW}),
        (dict, {1: 2}),
        (Sequence[Any], [LINE.price]),
        (Line, GiftLine(LINE.sku, LINE.price, "lost")),
        (SecretStr, SecretStr("stars")),
        (type("Connection", (), {}), None),
    ],
)
def test_a_value_that_would_arrive_as_another_is_refused(tasks, hint, value):
    with pytest.raises(TypeError, match=r"task '\w+': value"):
        echo_of(tasks, hint).enqueue(value)


def test_a_wrong_value_or_result_never_counts_as_a_right_one(tasks, client, topic):
    @tasks.task
    def choose(plan: Plan) -> date:
        return "tomorrow"

    call = choose.enqueue(Plan.PRO)
    client.publish(topic, {"plan": "newer"}, id="newer", meta={"task": "choose"})
    with pytest.raises(Exception, match="plan must be"):
        tasks.drain()
    with pytest.raises(MissingResultError):
        call.result()
    assert client.groups.get(topic, "workers").resting == 1


def test_an_annotation_may_name_a_later_type_or_one_for_the_type_checker(program):
    header = "" if sys.version_info >= (3, 14) else "from __future__ import annotations"
    source = f"""{header}
tasks = Tasks(topic)
@tasks.task
def send(prices: Sequence[Decimal], letter: Letter, extra: Unknown):
    print(type(prices[0]).__name__, type(letter).__name__, extra)
import dataclasses
@dataclasses.dataclass
class Letter:
    text: str
send.enqueue(["1.5"], Letter("hi"), 7)
tasks.drain()
"""
    assert program(f"exec({source!r})") == ["Decimal", "Letter", "7"]
