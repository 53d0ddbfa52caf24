"""Tests of the watchdog's messages. Valid ones survive encoding and decoding, and all others are rejected."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.watchdog import protocol
from agent.watchdog.protocol import (
    Acknowledged,
    Adopt,
    AllowSuspension,
    Continue,
    Done,
    Fenced,
    FenceNow,
    Greeting,
    GroupReport,
    HandOver,
    Hello,
    Malformed,
    Pause,
    Refused,
    Register,
    Release,
    Reply,
    Report,
    Request,
    Status,
    SuspendNow,
    UseDevice,
    decode_reply,
    decode_request,
    encode,
)

GROUP = GroupReport("g", "/data", 5, 0.5, "armed", 3, 10, 11, "n", 3, 2, 4.25)
REQUESTS: list[Request] = [
    Hello(),
    Register("g", "/data/\udcff", 0, 0.5),
    HandOver("g", 3, 1 << 62, 2, "n"),
    AllowSuspension("g", 3, 30.0),
    SuspendNow("g", 3),
    Continue("g", 3, 1, 2, "n"),
    Adopt("g"),
    FenceNow("g"),
    Pause("g", 3),
    Release("g"),
    Status(),
    UseDevice("/dev/watchdog", 4),
    UseDevice("", 0),
]
REPLIES: list[Reply] = [
    Greeting(1, 2, 3, "b", 4, "yes", "yes", "no"),
    Greeting(1, 2, 3, "b", 4, "yes", "yes", "no", "yes, /dev/watchdog"),
    Done(),
    Acknowledged(1, 2, 3, "n"),
    Fenced(0, 7),
    GROUP,
    Report((GROUP, GROUP)),
    Report(()),
    Report((), "yes, /dev/watchdog"),
    Refused("passed", "it passed"),
]


@pytest.mark.parametrize("message", REQUESTS)
def test_request_survives_encoding_and_decoding(message: Request) -> None:
    assert decode_request(encode(message)) == message


@pytest.mark.parametrize("message", REPLIES)
def test_reply_survives_encoding_and_decoding(message: Reply) -> None:
    assert decode_reply(encode(message)) == message


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xff\xfe",
        b"null",
        b"[]",
        b"{}",
        b'{"is": []}',
        b'{"is": "explode"}',
        b'{"is": "done"}',
        b'{"is": "adopt"}',
        b'{"is": "adopt", "group": "g", "more": 1}',
        b'{"is": "adopt", "group": ""}',
        b'{"is": "adopt", "group": 1}',
        b'{"is": "suspend", "group": "g", "epoch": true}',
        b'{"is": "suspend", "group": "g", "epoch": -1}',
        b'{"is": "suspend", "group": "g", "epoch": 1.0}',
        b'{"is": "suspend", "group": "g", "epoch": 9223372036854775808}',
        b'{"is": "suspend", "group": "g", "epoch": ' + b"9" * 5000 + b"}",
        b"[" * 8000,
        json.dumps({"is": "adopt", "group": "g" * 9000}).encode(),
    ],
)
def test_malformed_request_is_rejected_with_a_message(data: bytes) -> None:
    with pytest.raises(Malformed, match=r"^(the|unknown|adopt|suspend|data_dir|fence_budget_s) .*\w$"):
        decode_request(data)


@pytest.mark.parametrize(
    "path", ["", "data", "/", "//", "/.", "/./", "/../..", "/data/..", "/data/./../.", "/a\0b", "/" + "a" * 4095, "/\ud800"]
)
def test_invalid_or_root_data_directory_is_rejected(path: str) -> None:
    with pytest.raises(Malformed, match="data_dir"):
        decode_request(encode(Register("g", path, 0, 0.5)))


@pytest.mark.parametrize("budget", ["0", "-1", "61", "NaN", "Infinity", "1e400", "true", '"1"'])
def test_a_fence_budget_outside_its_bounds_is_refused(budget: str) -> None:
    with pytest.raises(Malformed, match="fence_budget_s"):
        decode_request(f'{{"is": "register", "group": "g", "data_dir": "/d", "uid": 0, "fence_budget_s": {budget}}}'.encode())


@given(st.binary(max_size=300))
def test_decoding_random_bytes_raises_a_malformed_message_error(data: bytes) -> None:
    with pytest.raises(Malformed):
        decode_request(data)
    with pytest.raises(Malformed):
        decode_reply(data)


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=8,
)


@given(
    original=st.sampled_from([json.loads(encode(message)) for message in (*REQUESTS, *REPLIES)]), field_index=st.integers(0, 20), value=JSON
)
def test_message_with_one_changed_field_is_either_rejected_or_valid(original: dict[str, object], field_index: int, value: object) -> None:
    fields = sorted(original)
    broken = json.dumps({**original, fields[field_index % len(fields)]: value}).encode()
    for decode in (decode_request, decode_reply):
        try:
            message = decode(broken)
        except Malformed:
            continue
        assert decode(encode(message)) == message


def test_addresses_are_optional_and_validated() -> None:
    plain = Register("g", "/data", 5, 0.5)
    assert "addresses" not in json.loads(encode(plain))
    assert decode_request(encode(plain)) == plain
    with_addresses = plain._replace(addresses=("192.0.2.100/24", "2001:db8::64/64"))
    assert decode_request(encode(with_addresses)) == with_addresses
    for wrong in (("eth0",), ("192.0.2.100",), ("192.0.2.100/24",) * (protocol.MAX_ADDRESSES + 1)):
        with pytest.raises(Malformed, match="addresses must have at most"):
            decode_request(encode(plain._replace(addresses=wrong)))
    with pytest.raises(Malformed, match="the field addresses"):
        decode_request(json.dumps({**json.loads(encode(plain)), "addresses": [5]}).encode())


def test_target_kind_is_optional_and_must_match_the_data_directory() -> None:
    """A request for Postgres is encoded as it was before other kinds existed."""
    plain = Register("g", "/data", 5, 0.5)
    assert "kind" not in json.loads(encode(plain))
    addresses_only = Register("g", "", 5, 0.5, ("192.0.2.100/24",), "addresses")
    for request in (addresses_only, plain._replace(kind="cgroup"), plain._replace(kind="folder")):
        assert decode_request(encode(request)) == request
    for wrong in (plain._replace(kind="service"), plain._replace(kind="addresses"), plain._replace(data_dir="", kind="folder")):
        with pytest.raises(Malformed, match=r"^(kind|data_dir) must be"):
            decode_request(encode(wrong))


@pytest.mark.parametrize(
    "request_", [UseDevice("watchdog", 4), UseDevice("/dev/\0", 4), UseDevice("/dev/watchdog", 0), UseDevice("/d", 601)]
)
def test_invalid_device_path_or_timeout_is_rejected(request_: UseDevice) -> None:
    with pytest.raises(Malformed, match="device"):
        decode_request(encode(request_))
