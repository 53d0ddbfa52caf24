from __future__ import annotations

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.decision.alert_message import LONGEST, MOST_ALERTS, Alert, BadMessage, parse_message

FIRING = {"status": "firing", "labels": {"alertname": "DiskFull", "instance": "pg1:9100"}, "annotations": {}, "fingerprint": "c0ffee"}


def body(**changes: object) -> bytes:
    said = {"version": "4", "status": "firing", "receiver": "quorate", "externalURL": "http://a:9093", "alerts": [FIRING], **changes}
    return json.dumps(said).encode()


def test_each_alert_has_its_own_status_and_new_fields_are_passed_over() -> None:
    over = {**FIRING, "status": "resolved", "new_in_0_40": [1]}
    message = parse_message(body(alerts=[FIRING, over], routeLabels={"a": "b"}, truncatedAlerts=0))
    assert [alert.is_firing for alert in message.alerts] == [True, False]
    assert message.alerts[0] == Alert({"alertname": "DiskFull", "instance": "pg1:9100"}, is_firing=True, fingerprint="c0ffee")
    assert (message.alerts[0].name, message.is_cut, message.sender) == ("DiskFull", False, "http://a:9093")


def test_what_was_cut_is_known_to_be() -> None:
    assert parse_message(body(truncatedAlerts=3)).is_cut
    many = parse_message(body(alerts=[FIRING] * (MOST_ALERTS + 1)))
    assert (len(many.alerts), many.is_cut) == (MOST_ALERTS, True)


def test_text_is_bounded_and_stays_text() -> None:
    evil = '$(rm -rf /)"\n<b>' + "x" * 5000
    (alert,) = parse_message(body(alerts=[{"labels": {"alertname": evil}}])).alerts
    assert alert.name == evil[:LONGEST]


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        (b"", "in JSON"),
        (b"[]", "an object with `alerts`"),
        (body(alerts={}), "an object with `alerts`"),
        (body(alerts=[{"status": "firing"}]), "to have `labels`"),
        (body(version="3"), "version 4 .*, not 3"),
    ],
)
def test_something_else_is_refused_in_one_sentence(text: bytes, sentence: str) -> None:
    with pytest.raises(BadMessage, match=sentence):
        parse_message(text)


@given(
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(max_size=5),
        lambda of: st.lists(of, max_size=3) | st.dictionaries(st.sampled_from(["alerts", "labels", "status", "x"]), of, max_size=4),
        max_leaves=12,
    )
)
def test_any_json_is_a_message_or_refused(said: object) -> None:
    with suppress(BadMessage):
        assert parse_message(json.dumps(said).encode()).alerts is not None
