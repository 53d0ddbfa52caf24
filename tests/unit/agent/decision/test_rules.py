from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.command import Resource
from agent.decision.command_builders import no_commands
from agent.decision.rules import TABLE
from tests.scenarios.building import context

BY_NAME = {rule.name: rule for rule in TABLE}


def test_rule_names_are_unique_and_every_rule_has_a_sentence() -> None:
    assert len(BY_NAME) == len(TABLE)
    assert all(rule.sentence.endswith(".") for rule in TABLE)


@pytest.mark.parametrize("resource", [c for c in Resource if c is not Resource.LEASE])
def test_only_fencing_rules_can_fire_while_their_resource_is_busy(resource: Resource) -> None:
    names = [rule.name for rule in TABLE if rule.resource is resource and (rule.commands is not no_commands or rule.is_waiting)]
    (busy,) = (number for number, name in enumerate(names) if name.endswith("-busy"))
    assert all("fence" in name or name in ("stop-for-bootstrap", "remove-vips") for name in names[:busy])


def test_only_recovery_and_site_rules_come_before_the_lease_frozen_rule() -> None:
    first = [rule.name for rule in TABLE if rule.resource is Resource.LEASE][:5]
    assert first == ["recover", "recovery-holds-lease", "follow-site", "lease-frozen", "lease-busy"]


@pytest.mark.parametrize(
    ("rule", "given", "expected"),
    [
        ("lease-frozen", {"went_back": True}, True),
        ("lease-busy", {"in_flight": ["RenewLease"]}, True),
        ("lease-busy", {}, False),
        ("release-lease", {"node": "pg1", "service": {"state": "down", "since": "9s ago"}, "outcomes": {"FenceService": {}}}, True),
        ("release-lease", {"node": "pg1"}, False),
        ("fence-expired", {"node": "pg1", "held_lease": {"sent": "9s ago"}}, True),
        ("fence-without-lease", {"service": {"state": "primary"}}, True),
        ("fence-without-lease", {"service": {"state": "primary"}, "lease": "none"}, False),
        ("service-busy", {"in_flight": ["StartService"]}, True),
        ("settings-busy", {"in_flight": ["SetSyncNames"]}, True),
        ("vote-busy", {"in_flight": ["CastVote"]}, True),
        ("vote-busy", {"lags": True}, True),
        ("vote-for-failover", {"lease": {"moved": "3s ago"}, "observation": {"writable": False}}, True),
        ("withdraw-vote", {"votes": {"pg2": "down"}}, True),
        ("intent-busy", {"in_flight": ["FinishIntent"]}, True),
        ("intent-busy", {"lags": True}, True),
        ("finish-intent", {"node": "pg1", "intents": [{"kind": "resume"}]}, True),
        ("finish-intent", {"node": "pg1", "intents": [{"kind": "resume"}], "went_back": True}, False),
    ],
)
def test_rule_matches_in_the_expected_states(rule: str, given: Mapping[str, Any], expected: bool) -> None:
    assert bool(BY_NAME[rule].matches(context(given))) is expected
