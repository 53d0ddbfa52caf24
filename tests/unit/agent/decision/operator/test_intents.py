from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.command import IntentOutcome
from agent.decision.operator.intents import next_finished_intent
from tests.scenarios.building import context
from tests.scenarios.values import merge

SWITCHOVER = {"intents": [{"kind": "switchover"}]}


@pytest.mark.parametrize(
    ("given", "outcome", "sentence"),
    [
        (
            {"lease": {"paused": True}, "service": {"sealed": False}, "intents": [{"kind": "pause"}]},
            IntentOutcome.DONE,
            "failover is off",
        ),
        ({"intents": [{"kind": "resume"}]}, IntentOutcome.DONE, "resumed"),
        ({"lease": {"paused": True}, **SWITCHOVER}, IntentOutcome.REFUSED, "quorate resume"),
        ({"intents": [{"kind": "switchover", "to": "pg1"}]}, IntentOutcome.REFUSED, "pg1 is already"),
        (
            {"members": {"pg2": "none", "pg3": {"problem": "full"}}, **SWITCHOVER},
            IntentOutcome.REFUSED,
            "pg2 (agent is unreachable), pg3 (full)",
        ),
        (
            {"members": {"pg3": {"problem": "full"}}, "intents": [{"kind": "switchover", "to": "pg3"}]},
            IntentOutcome.REFUSED,
            "pg3 is not eligible: full",
        ),
        (
            {
                "group": {"durability": "sync"},
                "lease": {"sync_set": ["pg2"]},
                "service": {"replicas": []},
                "intents": [{"kind": "switchover", "to": "pg3"}],
            },
            IntentOutcome.REFUSED,
            "it must be streaming",
        ),
        (
            {"intents": [{"kind": "switchover", "to": "pg9"}]},
            IntentOutcome.REFUSED,
            "not a member",
        ),
        ({"intents": [{"kind": "switchover", "epoch": 6}], "lease": {"lost_bytes": 2048}}, IntentOutcome.EXPIRED, "at least 2.0 KiB"),
        ({"intents": [{"kind": "switchover", "epoch": 6}], "lease": {"lost_bytes": None}}, IntentOutcome.EXPIRED, "may have been lost"),
        ({"intents": [{"kind": "switchover", "epoch": 4}]}, IntentOutcome.EXPIRED, "may have been lost"),
        ({"intents": [{"kind": "switchover", "epoch": 6}]}, IntentOutcome.DONE, "pg1 is now"),
        ({"intents": [{"kind": "switchover", "epoch": 6, "to": "pg1"}]}, IntentOutcome.DONE, "pg1 is now"),
        (
            {"intents": [{"kind": "switchover", "epoch": 6, "to": "pg3"}]},
            IntentOutcome.REFUSED,
            "instead of pg3",
        ),
        (
            {"intents": [{"kind": "switchover", "epoch": 6, "seen": "60s ago"}], "service": {"state": "standby"}},
            IntentOutcome.EXPIRED,
            "60 s. pg1 holds the lease",
        ),
    ],
)
def test_finished_intent_has_the_expected_outcome_and_message(given: Mapping[str, Any], outcome: IntentOutcome, sentence: str) -> None:
    result = next_finished_intent(context(merge({"node": "pg1", "lease": {"lost_bytes": 0}}, given)))
    assert result is not None
    assert result[1] is outcome
    assert sentence in result[2]


@pytest.mark.parametrize(
    "given",
    [
        {},
        SWITCHOVER,
        {"intents": [{"kind": "pause"}]},
        {"lease": {"paused": True}, "intents": [{"kind": "resume"}]},
        {"intents": [{"kind": "switchover", "epoch": 6}], "service": {"state": "standby"}},
        {"members": {"pg2": "none", "pg3": "none"}, "service": {"state": "down"}, **SWITCHOVER},
        {"held_lease": "none", "intents": [{"kind": "resume"}]},
        {"lease": {"key": "absent"}, "intents": [{"kind": "resume"}]},
    ],
)
def test_intent_stays_open_until_its_outcome_is_known(given: Mapping[str, Any]) -> None:
    assert next_finished_intent(context(merge({"node": "pg1"}, given))) is None


@pytest.mark.parametrize("first", ["pause", "resume"])
def test_later_of_pause_and_resume_supersedes_the_earlier(first: str) -> None:
    """Found by the simulator: a pause whose leader died before its fences were disarmed blocked every later resume."""
    kinds = [first, "pause" if first == "resume" else "resume"]
    intents = [{"kind": kinds[0], "index": 5, "identity": "i1"}, {"kind": kinds[1], "index": 6, "identity": "i0"}]
    result = next_finished_intent(context({"node": "pg1", "intents": intents}))
    assert result is not None
    assert (result[0].identity, result[1]) == ("i1", IntentOutcome.REFUSED)


def test_resume_is_not_done_while_a_paused_record_may_still_commit() -> None:
    given = {"node": "pg1", "intents": [{"kind": "resume"}]}
    done = next_finished_intent(context(given))
    assert done is not None
    assert done[1] is IntentOutcome.DONE
    assert next_finished_intent(context({**given, "held_lease": {"attempts": [{"paused": True}]}})) is None
