from __future__ import annotations

import base64
import json
from datetime import UTC, datetime

import pytest
import trustme
from hypothesis import given
from hypothesis import strategies as st

from checks.cloudspace.credentials import expiry_of_certificate, expiry_of_token, is_near_expiry


def token(claims: object) -> str:
    return f"e30.{base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip('=')}.x"


@pytest.mark.parametrize(("claims", "end"), [({"exp": 1790000000}, 1.79e9), ({"exp": 1790000000.5, "a": "é"}, 1790000000.5)])
def test_a_token_says_when_it_ends(claims: object, end: float) -> None:
    assert expiry_of_token(token(claims)) == end


@pytest.mark.parametrize(
    "other", ["", "opaque", "a.b.c", token({}), token([1]), token({"exp": "noon"}), token({"exp": True}), token({"exp": 1e300})]
)
def test_other_tokens_have_no_end_that_is_known(other: str) -> None:
    assert expiry_of_token(other) is None


@pytest.mark.parametrize(
    "ends", [datetime(2031, 2, 3, 4, 5, 6, tzinfo=UTC), datetime(2072, 2, 3, 4, 5, 6, tzinfo=UTC)], ids=["utc", "general"]
)
def test_a_certificate_says_when_it_ends(ends: datetime) -> None:
    pem = trustme.CA().issue_cert("a.example.test", not_after=ends).cert_chain_pems[0].bytes()
    assert expiry_of_certificate(b"words before\n" + pem + pem) == ends.timestamp()
    assert expiry_of_certificate(pem[:300] + pem[-30:]) is None


@given(st.binary(max_size=200), st.text(max_size=60))
def test_garbage_has_no_end(data: bytes, text: str) -> None:
    pem = b"-----BEGIN CERTIFICATE-----\n" + base64.b64encode(b"\x30" + data) + b"\n-----END CERTIFICATE-----"
    for said in (expiry_of_certificate(data), expiry_of_certificate(pem), expiry_of_token(f"a.{text}.c"), expiry_of_token(text)):
        assert said is None or said > 0


def test_a_token_in_its_last_tenth_is_renewed_by_nobody() -> None:
    hour = token({"iat": 10000, "exp": 13600})
    assert [is_near_expiry(hour, now_wall_s) for now_wall_s in (10000, 13239, 13241, 14000)] == [False, False, True, True]
    assert not is_near_expiry(token({"exp": 13600}), 13599), "without iat, the lifetime is unknown"
