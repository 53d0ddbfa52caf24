"""When a Redis group in `sync` holds no replies, and what `status` then says. The simulator tests the elections."""

from dataclasses import replace

import pytest

from agent.decision.lease_record import CompleteServer
from agent.decision.replication.held_replies import is_sync
from agent.engines.rules import ENGINES
from agent.reporting.group_status import _durability, _durability_note
from tests.scenarios.building import context


def view_with(*, leader=None, standby=None, group=None, record=None):
    view = context({"node": "pg1", "group": {"engine": "redis", "durability": "sync"}, "lease": {"sync_set": None}}).view
    changes = {"pg1": leader, "pg2": standby}
    usual = {"reads_complete_servers": True, "can_hold_replies": True}
    members = {name: replace(member, **usual | (changes.get(name) or {})) for name, member in view.members.items()}
    spec = replace(view.group, **{"keeps_confirmed_writes": False} | (group or {}))
    view = replace(view, members=members, group=spec, service=replace(view.service, can_hold_replies=members["pg1"].can_hold_replies))
    return replace(view, lease=replace(view.lease, record=replace(view.lease.record, **record or {})))


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"leader": {"is_cache": True}}, "a cache, because it evicts keys"),
        ({"leader": {"can_hold_replies": False}}, "pg1 cannot hold replies"),
        ({"standby": {"reads_complete_servers": False}}, "the agent on pg2 is of an earlier release"),
        ({"record": {"paused": True}}, "the group is paused"),
        (
            {"leader": {"can_hold_replies": False}, "group": {"keeps_confirmed_writes": True}},
            "pg1 cannot hold replies; a failover keeps what WAIT has confirmed",
        ),
    ],
)
def test_status_says_async_and_why_if_replies_are_not_held(changes, reason):
    view = view_with(**changes)
    assert not is_sync(view, view.lease.record, ENGINES["redis"])
    assert (_durability(view), _durability_note(view)) == ("async", reason)


@pytest.mark.parametrize(
    "changes", [{}, {"standby": {"is_cache": True}}, {"leader": {"is_cache": True}, "group": {"keeps_confirmed_writes": True}}]
)
def test_replies_are_held(changes):
    view = view_with(**changes)
    assert is_sync(view, view.lease.record, ENGINES["redis"])


@pytest.mark.parametrize(("has_unix_clients", "note"), [(False, ""), (True, "except for clients on the Unix socket")])
def test_status_says_sync_once_the_record_has_a_sync_set(has_unix_clients, note):
    servers = (CompleteServer("pg1", "one"), CompleteServer("pg2", "two"))
    view = view_with(record={"sync_set": ("pg2",), "complete_servers": servers, "has_unprotected_commits": has_unix_clients})
    assert (_durability(view), _durability_note(view)) == ("sync", note)
