import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.engines.redis.discovery.protocol import MAX_REQUEST_BYTES, ProtocolError, Push, Status, encode, parse_request

requests = st.lists(st.binary(max_size=40), max_size=20)


@given(requests, st.binary(max_size=20))
def test_request_is_parsed_once_it_is_complete_and_never_before(arguments: list[bytes], following: bytes) -> None:
    data = encode(arguments, 2)
    assert parse_request(data + following) == (arguments, len(data))
    assert [parse_request(data[:length]) for length in range(len(data))] == [None] * len(data)


@given(requests, st.data())
def test_damaged_request_is_refused_or_parsed_within_its_bytes(arguments: list[bytes], data: st.DataObject) -> None:
    damaged = bytearray(encode(arguments, 2))
    damaged[data.draw(st.integers(0, len(damaged) - 1))] = data.draw(st.sampled_from(b"*$-019\r\n x"))
    with contextlib.suppress(ProtocolError):
        request = parse_request(bytes(damaged))
        assert request is None or sum(map(len, request[0])) < request[1] <= len(damaged)


@pytest.mark.parametrize(
    "data",
    [
        b"*1\r\n$999999999\r\n",
        b"*5000\r\n",
        b"*-1\r\n",
        b"*1\r\n:1\r\n",
        b"*1\r\n$1\r\nab\r\n",
        b"x" * MAX_REQUEST_BYTES,
        b"a " * 65 + b"\n",
    ],
    ids=["long argument", "many arguments", "negative", "not a string", "wrong length", "endless line", "many words"],
)
def test_malformed_or_oversized_request_is_refused_without_waiting_for_the_rest(data: bytes) -> None:
    with pytest.raises(ProtocolError):
        parse_request(data)


def test_inline_request_is_split_into_words() -> None:
    assert parse_request(b"SENTINEL  masters\r\nPING") == ([b"SENTINEL", b"masters"], 19)


def test_maps_pushes_and_null_depend_on_the_version() -> None:
    value = [{"a": 1}, Push([b"x"]), None, Status("OK")]
    assert encode(value, 2) == b"*4\r\n*2\r\n$1\r\na\r\n:1\r\n*1\r\n$1\r\nx\r\n*-1\r\n+OK\r\n"
    assert encode(value, 3) == b"*4\r\n%1\r\n$1\r\na\r\n:1\r\n>1\r\n$1\r\nx\r\n_\r\n+OK\r\n"
