"""A heartbeat is copied field by field. mypy checks the names, but would not notice a field that is left out."""

from __future__ import annotations

from dataclasses import fields

from agent.coordination.reading import SeenHeartbeat, heartbeat_value, member_view
from agent.decision.view import MemberView
from agent.toolkit.instant import Instant


def test_every_published_field_reaches_the_other_nodes() -> None:
    local = {"name", "heartbeat_at", "has_duplicate_name", "vips"}
    values = {field.name: object() for field in fields(MemberView) if field.name not in local}
    sent = MemberView("pg1", Instant(1, 1), **values)
    heartbeat = heartbeat_value(sent, 1, (), "")
    assert member_view("pg1", heartbeat, SeenHeartbeat(1, sent.heartbeat_at, ())) == sent
