from pathlib import Path
from typing import Any

import pytest

from agent.configuration.group_spec import NO_PEER_KEY, failsafe_off_reason
from agent.configuration.model import Configuration
from agent.configuration.references.cross_validation import validate_failsafe

KEY = {"peer_key_file": "/etc/quorate/peer.key"}


def configuration(
    lease: dict[str, Any] | None = None, *, api: dict[str, Any] | None = None, members: str = "abc", local: bool = False
) -> Configuration:
    coordination = {"local": {"path": "/var/lib/quorate/c.sqlite"}} if local else {"consul": {}}
    group = {"engine": "postgres", "members": {name: {} for name in members}, "lease": lease or {}}
    nodes = {name: {"api": f"192.0.2.{number}:8480"} for number, name in enumerate(members, start=1)}
    return Configuration.model_validate({"coordination": coordination, "api": api or {}, "nodes": nodes, "groups": {"pg": group}})


@pytest.mark.parametrize(
    ("config", "expected_reason"),
    [
        (configuration(api=KEY), ""),
        (configuration(), NO_PEER_KEY),
        (configuration({"failsafe": False}, api=KEY), "lease.failsafe is false"),
        (configuration(members="a"), ""),
    ],
)
def test_failsafe_off_reason_names_the_missing_peer_key_or_the_disabled_setting(config: Configuration, expected_reason: str) -> None:
    assert failsafe_off_reason(config, "pg") == expected_reason


def test_explicit_failsafe_without_a_peer_key_is_an_error() -> None:
    (problem,) = validate_failsafe(configuration({"failsafe": True}))
    assert (problem.path, problem.sentence) == (("groups", "pg", "lease", "failsafe"), NO_PEER_KEY)
    assert list(validate_failsafe(configuration({"failsafe": True}, api=KEY))) == []
    assert list(validate_failsafe(configuration())) == []
    assert list(validate_failsafe(configuration({"failsafe": True}, local=True))) == []


def test_peer_key_file_is_parsed_as_a_path() -> None:
    assert configuration(api=KEY).api.peer_key_file == Path("/etc/quorate/peer.key")
