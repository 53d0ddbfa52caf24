from collections.abc import Callable, Mapping
from typing import Any

import pytest

from agent.decision import command_builders
from agent.decision.command import Command
from agent.decision.context import Context
from tests.scenarios.building import context

STANDBY = {"node": "pg1", "service": {"state": "standby"}}
VACANT = {"lease": {"state": "vacated", "cause": "it crashed"}}


@pytest.mark.parametrize(
    ("builder", "given", "name", "fields"),
    [
        (command_builders.recreate_lease_key, {"node": "pg1", "lease": {"key": "absent"}}, "FormGroup", {"epoch": 7, "confirmations": ()}),
        (command_builders.bootstrap, {"lease": "none", "confirmations": {"pg2": {}, "edge1": {}}}, "FormGroup", {"epoch": 0}),
        (command_builders.release_lease, {"node": "pg1"}, "VacateLease", {"epoch": 7}),
        (command_builders.renew_lease, {"node": "pg1"}, "RenewLease", {"relock_entry": None}),
        (command_builders.reacquire_lease, {"node": "pg1", "held_lease": "none"}, "TakeLease", {"votes": ()}),
        (command_builders.take_free_lease, VACANT, "TakeLease", {"votes": ()}),
        (command_builders.fence("why"), {}, "FenceService", {"cause": "why"}),
        (command_builders.stop("why"), {}, "StopService", {"cause": "why"}),
        (command_builders.promote, STANDBY, "PromoteService", {"sync_names": None}),
        (command_builders.follow, {}, "FollowLeader", {"leader": "pg1", "epoch": 7}),
        (command_builders.set_sync_names, {"node": "pg1", "service": {"sync_names": ["pg3"]}}, "SetSyncNames", {"names": ()}),
        (command_builders.vote(down=True), {}, "CastVote", {"down": True, "expected_index": 0, "evidence": "it answers"}),
        (
            command_builders.vote(down=False),
            {"votes": {"pg2": {"index": 5}}, "observation": "none"},
            "CastVote",
            {"expected_index": 5, "evidence": ""},
        ),
        (
            command_builders.finish_intent,
            {"node": "pg1", "intents": [{"kind": "resume"}]},
            "FinishIntent",
            {"identity": "i0", "index": 800},
        ),
    ],
)
def test_builder_returns_a_command_with_the_expected_fields(
    builder: Callable[[Context], tuple[Command, ...]], given: Mapping[str, Any], name: str, fields: Mapping[str, Any]
) -> None:
    (command,) = builder(context(given))
    assert command.stored_as == name
    assert {field: getattr(command, field) for field in fields} == fields


def test_bootstrap_checks_only_the_confirmations_of_members() -> None:
    (command,) = command_builders.bootstrap(context({"lease": "none", "confirmations": {"pg2": {}, "edge1": {}, "pg1": {}}}))
    assert [w.voter for w in command.confirmations] == ["pg1", "pg2"]  # type: ignore[attr-defined]  # a FormGroup


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        (VACANT, "pg1 released the lease because it crashed"),
        ({"votes": {"pg2": "down", "pg3": "down"}}, "the lease of pg1 expired, and 2 voters reported it as down"),
    ],
)
def test_takeover_records_its_cause(given: Mapping[str, Any], cause: str) -> None:
    (command,) = command_builders.take_free_lease(context(given))
    assert command.record.cause == cause  # type: ignore[attr-defined]  # a TakeLease


@pytest.mark.parametrize(
    ("given", "mode"),
    [
        ({"service": {"position": [2, 9000]}}, "rewind"),
        ({"service": {"position": [2, 9000]}, "outcomes": {"RejoinService": {}}}, "rewind"),
        ({"service": {"position": [2, 9000]}, "outcomes": {"RejoinService": {"ok": False}}}, "copy"),
        ({"service": {"position": [2, 9000]}, "outcomes": {"RejoinService": {"ok": False, "command": {"mode": "copy"}}}}, "rewind"),
        ({"service": {"initialised": False}}, "copy"),
        ({"service": {"is_stranded": True}}, "copy"),
    ],
)
def test_rejoin_mode_depends_on_the_data_and_the_last_attempt(given: Mapping[str, Any], mode: str) -> None:
    (command,) = command_builders.rejoin(context(given))
    assert command.mode.value == mode  # type: ignore[attr-defined]  # a RejoinService
