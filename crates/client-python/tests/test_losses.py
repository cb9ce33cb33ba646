"""Arguments that differ after their conversion, although they may compare as equal."""

import dataclasses
import enum
from collections import defaultdict, deque
from datetime import datetime, timedelta
from typing import Annotated, Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import AfterValidator, BaseModel

from ferry_queue import App, LossyConversionWarning
from ferry_queue.values.conversion import Converter


class Payment(BaseModel):
    at: datetime
    cents: Annotated[int, AfterValidator(lambda it: it * 100)]


class Reminder(BaseModel):
    at: Annotated[datetime, AfterValidator(lambda it: it + timedelta(days=1))]


@dataclasses.dataclass
class Scaled:
    factor: dataclasses.InitVar[int] = 1

    def __post_init__(self, factor):
        self.size = 10 * factor


class Session(BaseModel):
    _user: str = ""

    def of(self, user):
        self._user = user
        return self


class Color(str, enum.Enum):
    RED = "red"


NOON = datetime(2026, 1, 1, 12)
IN_BERLIN = NOON.replace(tzinfo=ZoneInfo("Europe/Berlin"))


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (Payment(at=IN_BERLIN, cents=5), "cents: the value changes"),
        (Reminder(at=NOON), "must not change a value"),
        (Reminder(at=IN_BERLIN), "must not change a value"),
        (Scaled(3), "InitVar"),
    ],
)
def test_another_value_is_refused(value, message):
    with pytest.raises(TypeError, match=message):
        Converter(type(value), "it").dump(value)


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (Session, Session().of("ada"), "private attributes"),
        (deque[int], deque([1], 3), "maxlen"),
        (defaultdict[str, int], defaultdict(lambda: 7), "default_factory"),
        (datetime, NOON.replace(fold=1), "fold"),
        (Any, {Color.RED: 1}, "Color arrives as str"),
    ],
)
def test_a_hidden_difference_warns(annotation, value, message):
    with pytest.warns(LossyConversionWarning, match=message):
        Converter(annotation, "it").dump(value)


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("value", [Session(), Scaled(), deque([1]), NOON])
def test_an_exact_value_does_not_warn(value):
    Converter(type(value), "it").dump(value)


def test_the_parameter_that_needs_an_annotation_is_named():
    remind = App().task(name="remind")(lambda user, times, text: None)
    with pytest.raises(TypeError, match="annotate times, so that"):
        remind.step("ada", [NOON], text="tea")


def test_a_time_is_sent_while_a_test_replaces_its_class(monkeypatch):
    earlier = Converter(datetime | None, "it")
    monkeypatch.setattr("datetime.datetime", type("Frozen", (datetime,), {}))
    for converter in (earlier, Converter(datetime | None, "it")):
        assert converter.load(converter.dump(NOON)) == NOON
