import base64
import json
from datetime import UTC, datetime

import pytest
import trustme
from hypothesis import example, given
from hypothesis import strategies as st

from checks.cloudspace.credentials import expiry_of_certificate, expiry_of_token, is_near_expiry


def token(claims: object) -> str:
    return f"e30.{base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip('=')}.x"


@pytest.mark.parametrize(("claims", "expiry_wall_s"), [({"exp": 1790000000}, 1.79e9), ({"exp": 1790000000.5, "a": "é"}, 1790000000.5)])
def test_expiry_is_read_from_a_token(claims: object, expiry_wall_s: float) -> None:
    assert expiry_of_token(token(claims)) == expiry_wall_s


@pytest.mark.parametrize(
    "text", ["", "opaque", "a.b.c", token({}), token([1]), token({"exp": "noon"}), token({"exp": True}), token({"exp": 1e300})]
)
def test_opaque_or_malformed_token_has_no_known_expiry(text: str) -> None:
    assert expiry_of_token(text) is None


@pytest.mark.parametrize(
    "expires_at", [datetime(2031, 2, 3, 4, 5, 6, tzinfo=UTC), datetime(2072, 2, 3, 4, 5, 6, tzinfo=UTC)], ids=["utc", "general"]
)
def test_expiry_is_read_from_a_certificate(expires_at: datetime) -> None:
    pem = trustme.CA().issue_cert("a.example.test", not_after=expires_at).cert_chain_pems[0].bytes()
    assert expiry_of_certificate(b"words before\n" + pem + pem) == expires_at.timestamp()
    assert expiry_of_certificate(pem[:300] + pem[-30:]) is None


@given(st.binary(max_size=200), st.text(max_size=60))
@example(data=b"", text="0/")
def test_arbitrary_input_never_breaks_expiry_parsing(data: bytes, text: str) -> None:
    pem = b"-----BEGIN CERTIFICATE-----\n" + base64.b64encode(b"\x30" + data) + b"\n-----END CERTIFICATE-----"
    for expiry in (expiry_of_certificate(data), expiry_of_certificate(pem), expiry_of_token(f"a.{text}.c"), expiry_of_token(text)):
        assert expiry is None or expiry > 0


def test_token_is_near_expiry_in_the_last_tenth_of_its_lifetime() -> None:
    one_hour_token = token({"iat": 10000, "exp": 13600})
    assert [is_near_expiry(one_hour_token, now_wall_s) for now_wall_s in (10000, 13239, 13241, 14000)] == [False, False, True, True]
    assert not is_near_expiry(token({"exp": 13600}), 13599), "without iat, the lifetime is unknown"
