import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.policies.alert_message import MAX_ALERTS, MAX_BYTES, Alert, BadMessage, parse_message

FIRING = {"status": "firing", "labels": {"alertname": "DiskFull", "instance": "pg1:9100"}, "annotations": {}, "fingerprint": "c0ffee"}


def body(**changes: object) -> bytes:
    payload = {"version": "4", "status": "firing", "receiver": "quorate", "externalURL": "http://a:9093", "alerts": [FIRING], **changes}
    return json.dumps(payload).encode()


def test_each_alert_has_its_own_status_and_unknown_fields_are_ignored() -> None:
    resolved = {**FIRING, "status": "resolved", "new_in_0_40": [1]}
    message = parse_message(body(alerts=[FIRING, resolved], routeLabels={"a": "b"}, truncatedAlerts=0))
    assert [alert.is_firing for alert in message.alerts] == [True, False]
    assert message.alerts[0] == Alert({"alertname": "DiskFull", "instance": "pg1:9100"}, is_firing=True)
    assert (message.alerts[0].name, message.is_truncated) == ("DiskFull", False)


def test_grafanas_payload_is_read_like_alertmanagers() -> None:
    grafana = body(version="1", orgId=1, state="alerting", alerts=[{**FIRING, "values": {"A": 0.5}, "panelURL": ""}])
    assert parse_message(grafana) == parse_message(body())


def test_truncated_message_is_flagged() -> None:
    assert parse_message(body(truncatedAlerts=3)).is_truncated


def test_no_alert_and_no_label_is_truncated() -> None:
    labels = {**{f"l{number}": "v" for number in range(100)}, "alertname": '$(false)"\n<b>' + "x" * 5000}
    alerts = parse_message(body(alerts=[*[FIRING] * 3000, {"labels": labels}])).alerts
    assert (len(alerts), alerts[-1].labels) == (3001, labels)


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        (b"", "in JSON"),
        (b"[]", "an object with `alerts`"),
        (body(alerts={}), "an object with `alerts`"),
        (body(alerts=[{"status": "firing"}]), "to have `labels`"),
        (body(version="3"), "version 4 .*, not 3"),
        (body(version=[]), "version 4"),
        (body(alerts=[{"labels": {"a": {}}}]), "to be text"),
        (body(alerts=[{"labels": {}}] * (MAX_ALERTS + 1)), "10,001 alerts"),
        (body() + b" " * MAX_BYTES, "exceeds 1.0 MiB"),
    ],
    ids=range(9),
)
def test_invalid_payload_is_rejected_with_the_reason(text: bytes, sentence: str) -> None:
    with pytest.raises(BadMessage, match=sentence):
        parse_message(text)


@given(
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(max_size=5),
        lambda children: (
            st.lists(children, max_size=3)
            | st.dictionaries(st.sampled_from(["alerts", "labels", "status", "version", "truncatedAlerts"]), children, max_size=4)
        ),
        max_leaves=12,
    )
)
def test_any_json_is_either_parsed_or_rejected(payload: object) -> None:
    with suppress(BadMessage):
        assert parse_message(json.dumps(payload).encode()).alerts is not None
