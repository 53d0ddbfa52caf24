"""A heartbeat is copied field by field. mypy checks the names, but would not notice a field that is left out."""

from __future__ import annotations

import json
from dataclasses import MISSING, fields

from agent.coordination.reading import SeenHeartbeat, heartbeat_value, member_view
from agent.coordination.values import MemberValue, decode, heartbeat_operation
from agent.decision.lease import Position
from agent.decision.view import MemberView, ServiceState
from agent.toolkit.instant import Instant


def test_every_published_field_reaches_the_other_nodes() -> None:
    local = {"name", "heartbeat_at", "has_duplicate_name", "vips"}
    values = {field.name: object() for field in fields(MemberView) if field.name not in local}
    sent = MemberView("pg1", Instant(1, 1), **values)
    heartbeat = heartbeat_value(sent, 1, (), "")
    assert member_view("pg1", heartbeat, SeenHeartbeat(1, sent.heartbeat_at, ())) == sent


def test_omitted_fields_have_the_defaults_of_every_release() -> None:
    """A heartbeat omits them, so an agent with other defaults would misread it."""
    assert not any(field.default for field in fields(MemberValue) if field.default is not MISSING)
    value = MemberValue(0, "life", ServiceState.STANDBY, Position(1, 0), receiving=True, stopped_for_epoch=0, replay_lag_bytes=0)
    stored = heartbeat_operation("main", "pg1", value).value
    assert json.loads(stored).keys() == {"beat", "incarnation", "state", "position", "receiving", "stopped_for_epoch", "replay_lag_bytes"}
    assert decode(MemberValue, stored) == value
