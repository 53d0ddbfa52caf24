import json

import pytest

from agent.coordination.heartbeat import decode_heartbeat
from agent.coordination.values import ConsentValue, VoteValue, decode, encode
from agent.decision.lease import Position
from agent.decision.view import Branch, EndpointView
from tests.unit.agent.node_harness import stored_heartbeat

VALUES = (
    VoteValue(3, down=True, evidence="it is down"),
    ConsentValue("life-1", None, None),
    ConsentValue("life-1", Position(1, 5), "7", (Branch(1, 2),)),
)


@pytest.mark.parametrize("value", VALUES)
def test_value_round_trips(value: object) -> None:
    assert decode(type(value), encode(value)) == value


@pytest.mark.parametrize(
    "stored",
    [
        b"",
        b"\xff",
        b"null",
        b"[]",
        b"{}",
        b'{"epoch":"3","down":true}',
        b'{"epoch":3,"down":1}',
        b'{"epoch":true,"down":true}',
        b"[" * 100_000,
    ],
)
def test_unreadable_value_decodes_to_none(stored: bytes) -> None:
    assert decode(VoteValue, stored) is None


def test_unknown_fields_from_a_newer_agent_are_ignored() -> None:
    """During a rolling upgrade, older agents must be able to read what newer ones write."""
    assert decode(VoteValue, b'{"epoch":3,"down":true,"more":1}') == VoteValue(3, down=True)


def test_value_of_another_type_decodes_to_none() -> None:
    assert decode(ConsentValue, encode(VALUES[0])) is None


def test_decoded_values_are_cached() -> None:
    """All keys of a group are read again whenever one of them changes."""
    stored = encode(VALUES[1])
    assert decode(ConsentValue, stored) is decode(ConsentValue, bytes(bytearray(stored)))
    assert decode(VoteValue, stored) is None, "the cache must distinguish the requested type"


def test_unknown_key_in_a_nested_value_leaves_a_heartbeat_readable() -> None:
    stored = stored_heartbeat(1, "life", endpoints=(EndpointView("dns"),))
    newer = json.loads(stored)
    newer["signposts"][0]["target"] = "pg2"
    assert decode_heartbeat("pg1", json.dumps(newer).encode()) == decode_heartbeat("pg1", stored) is not None
