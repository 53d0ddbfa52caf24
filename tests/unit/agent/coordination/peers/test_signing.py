from dataclasses import fields, replace

import pytest

from agent.coordination.peers import signing as peer_auth
from agent.coordination.peers.keys import PeerKeys
from agent.coordination.peers.signing import MAX_NONCES, STAMP_TTL_S, PeerVerifier, SignedReply, SignedRequest, Verdict, find_signing_key
from agent.watchdog.protocol import MAX_GROUPS
from tests.unit.agent.node_harness import ShiftedClock

NEW_KEY = b"n" * 32
OLD_KEY = b"o" * 32
KEYS = PeerKeys((NEW_KEY, OLD_KEY))
REQUEST = SignedRequest("POST", "/api/v1/peers/pg/promise", "pg1", "pg2", "stamp", "n1", b"{}")
REPLY = SignedReply(200, "pg1", "pg2", "stamp", "n1", b"{}")


class SkewedWallClock(ShiftedClock):
    """A clock whose wall time is an hour behind."""

    def wall_s(self) -> float:
        return super().wall_s() - 3600.0


@pytest.fixture
def clock() -> ShiftedClock:
    return SkewedWallClock()


@pytest.fixture
def verifier(clock: ShiftedClock) -> PeerVerifier:
    return PeerVerifier("pg2", KEYS, clock)


def stamped_request(verifier: PeerVerifier, **changes: object) -> SignedRequest:
    return replace(REQUEST, stamp=verifier.stamp(), **changes)  # type: ignore[arg-type]


def verdict_for(verifier: PeerVerifier, request: SignedRequest, key: bytes = NEW_KEY) -> Verdict:
    return verifier.verify(request, request.mac(key))[0]


def test_signed_request_is_admitted_only_once(verifier: PeerVerifier) -> None:
    request = stamped_request(verifier)
    assert verdict_for(verifier, request) is Verdict.ADMITTED
    assert verdict_for(verifier, request) is Verdict.STALE, "replayed"
    assert verdict_for(verifier, replace(request, nonce="n2")) is Verdict.ADMITTED, "a stamp is valid for several requests"


@pytest.mark.parametrize("name", [f.name for f in fields(SignedRequest)])
def test_every_field_of_a_request_is_signed(verifier: PeerVerifier, name: str) -> None:
    request = stamped_request(verifier)
    value = getattr(request, name)
    forged = replace(request, **{name: value + (b"x" if isinstance(value, bytes) else "x")})
    assert verifier.verify(forged, request.mac(NEW_KEY))[0] is Verdict.STRANGER


@pytest.mark.parametrize("name", [f.name for f in fields(SignedReply)])
def test_every_field_of_a_reply_is_signed(name: str) -> None:
    value = getattr(REPLY, name)
    other = replace(REPLY, **{name: value + (1 if isinstance(value, int) else b"x" if isinstance(value, bytes) else "x")})
    assert find_signing_key(other, REPLY.mac(NEW_KEY), KEYS) is None


def test_signature_depends_on_the_boundaries_between_fields() -> None:
    assert replace(REQUEST, sender="ab", receiver="c").mac(NEW_KEY) != replace(REQUEST, sender="a", receiver="bc").mac(NEW_KEY)


def test_request_and_reply_with_the_same_fields_have_different_signatures() -> None:
    plain = SignedRequest("200", "pg1", "pg2", "stamp", "n1", "", b"")
    assert plain.mac(NEW_KEY) != SignedReply(200, "pg1", "pg2", "stamp", "n1", b"").mac(NEW_KEY)


@pytest.mark.parametrize("changes", [{"receiver": "pg3"}, {"nonce": ""}, {"sender": ""}])
def test_request_for_another_node_or_without_nonce_or_sender_is_rejected(verifier: PeerVerifier, changes: dict[str, object]) -> None:
    assert verdict_for(verifier, stamped_request(verifier, **changes)) is Verdict.STRANGER


@pytest.mark.parametrize("mac", ["", "0" * 64, "\udcff", "ß"])
def test_wrong_signature_is_rejected(verifier: PeerVerifier, mac: str) -> None:
    assert verifier.verify(stamped_request(verifier), mac)[0] is Verdict.STRANGER


def test_nonces_of_unauthenticated_requests_are_not_stored(verifier: PeerVerifier) -> None:
    for number in range(10):
        verdict_for(verifier, stamped_request(verifier, nonce=str(number)), b"x" * 32)
    assert verifier._nonces == {}


@pytest.mark.parametrize("stamp", ["", "life-1", "-", "x-99", "not-there-1"])
def test_stamp_not_issued_by_the_verifier_is_stale(verifier: PeerVerifier, stamp: str) -> None:
    assert verdict_for(verifier, replace(REQUEST, stamp=stamp)) is Verdict.STALE


def test_expired_and_future_stamps_are_stale(verifier: PeerVerifier, clock: ShiftedClock) -> None:
    request = stamped_request(verifier)
    clock.shift_s = -1.0
    assert verdict_for(verifier, request) is Verdict.STALE
    clock.shift_s = STAMP_TTL_S + 1
    assert verdict_for(verifier, request) is Verdict.STALE
    clock.shift_s = STAMP_TTL_S - 1
    assert verdict_for(verifier, request) is Verdict.ADMITTED


def test_stamp_from_before_a_restart_is_stale(verifier: PeerVerifier, clock: ShiftedClock) -> None:
    assert verdict_for(PeerVerifier("pg2", KEYS, clock), stamped_request(verifier)) is Verdict.STALE


def test_old_key_is_accepted_and_used_to_sign_the_reply(verifier: PeerVerifier) -> None:
    request = stamped_request(verifier)
    assert verifier.verify(request, request.mac(OLD_KEY)) == (Verdict.ADMITTED, OLD_KEY)


def test_stored_nonces_are_bounded_and_expire(verifier: PeerVerifier, clock: ShiftedClock, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(peer_auth, "MAX_NONCES", 8)
    first = [stamped_request(verifier, nonce=f"a{number}") for number in range(9)]
    assert [verdict_for(verifier, request) for request in first] == [Verdict.ADMITTED] * 8 + [Verdict.STALE]
    clock.shift_s = STAMP_TTL_S + 1
    assert verdict_for(verifier, stamped_request(verifier, nonce="b")) is Verdict.ADMITTED
    assert verdict_for(verifier, first[0]) is Verdict.STALE
    assert len(verifier._nonces) == 1
    assert MAX_NONCES > STAMP_TTL_S * MAX_GROUPS / 0.2, "must suffice for a request from every group every 200 ms in a Consul outage"
