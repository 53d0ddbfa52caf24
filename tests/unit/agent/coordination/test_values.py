from __future__ import annotations

import pytest

from agent.coordination.values import ConsentValue, MemberValue, VoteValue, decode, encode
from agent.decision.lease import Position
from agent.decision.view import Branch, ServiceState

MEMBER = MemberValue(
    beat=7,
    incarnation="life-1",
    state=ServiceState.STANDBY,
    position=Position(2, 0x3000148),
    history=(Branch(1, 0x3000000),),
    stopped_for_epoch=3,
    upstream="pg2",
    receiving=True,
    system_identifier="7400000000000000000",
    problem="nothing",
    paused_epoch=3,
    standing=("seal",),
    version="0.1.0",
)
VALUES = (
    MEMBER,
    MemberValue(1, "x", ServiceState.UNKNOWN),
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
    assert decode(MemberValue, encode(VALUES[2])) is None


def test_decoded_values_are_cached() -> None:
    """All keys of a group are read again whenever one of them changes."""
    stored = encode(MEMBER)
    assert decode(MemberValue, stored) is decode(MemberValue, bytes(bytearray(stored)))
    assert decode(VoteValue, stored) is None, "the cache must distinguish the requested type"
