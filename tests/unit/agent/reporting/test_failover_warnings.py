from __future__ import annotations

from dataclasses import replace

import pytest

from agent.decision.view import Inventory
from agent.reporting.failover_warnings import failover_warnings
from tests.unit.agent.reporting.samples import NOW, leading_view

PRIMARY = Inventory(("cdc",), ("barman",), ((1, "a"), (2, "b")))


def warnings(**standby: object) -> list[str]:
    view = leading_view()
    members = {"pg1": replace(view.members["pg1"], inventory=PRIMARY), "pg2": replace(view.members["pg2"], **standby)}  # type: ignore[arg-type]
    return [warning.partition(". ")[0] for warning in failover_warnings(replace(view, members=members), "pg1", NOW)]


@pytest.mark.parametrize(
    "standby",
    [
        {"inventory": replace(PRIMARY, access_rules=((7, "a"), (9, "b"))), "replay_lag_bytes": 16 << 20},
        {"inventory": None},
        {"inventory": Inventory(), "heartbeat_at": NOW.after(-60)},
    ],
    ids=["the same", "an older agent", "unreachable"],
)
def test_no_warning_if_the_standby_matches_has_an_older_agent_or_is_unreachable(standby: dict[str, object]) -> None:
    assert warnings(**standby) == []


def test_extra_or_reordered_pg_hba_rules_on_the_standby_are_warnings() -> None:
    extra = ((1, "x"), (2, "y"), (3, "a"), (4, "b"))
    swapped = ((1, "b"), (2, "a"))
    assert warnings(inventory=replace(PRIMARY, access_rules=extra)) == ["pg_hba.conf differs between pg1 and pg2 (only on pg2: lines 1, 2)"]
    assert "different order" in warnings(inventory=replace(PRIMARY, access_rules=swapped))[0]


def test_large_replay_backlog_is_a_warning() -> None:
    assert warnings(replay_lag_bytes=62 << 20) == ["pg2 has 62.0 MiB of WAL to replay before it could accept writes"]
