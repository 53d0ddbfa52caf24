from __future__ import annotations

import asyncio
import errno
import socket

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.toolkit.words import clean
from checks.base import Level, Result, RunLog, Status
from checks.loading import load_kind
from checks.network import (
    LastKnownResolver,
    ProbeFailed,
    Progress,
    Reason,
    Resolver,
    abort,
    explain_os_error,
    parse_host,
    run_probe,
    split_address,
)
from tests.servers.lost_names import NameService
from tests.servers.misbehaving import answering, hung


@pytest.mark.parametrize(
    ("address", "expected"),
    [("192.0.2.1:443", ("192.0.2.1", 443)), ("db.example.test:5432", ("db.example.test", 5432)), ("[2001:db8::1]:80", ("2001:db8::1", 80))],
)
def test_an_address_is_host_and_port(address: str, expected: tuple[str, int]) -> None:
    assert split_address(address) == expected


@pytest.mark.parametrize("address", ["", "host", "host:", ":80", "host:0", "host:65536", "host:http", "2001:db8::1:80", "host:٣", " h:1"])
def test_what_is_no_address_is_refused(address: str) -> None:
    with pytest.raises(ValueError, match="HOST:PORT"):
        split_address(address)


@pytest.mark.parametrize(
    ("number", "reason", "status"),
    [
        (errno.ECONNREFUSED, Reason.REFUSED, Status.UNHEALTHY),
        (errno.EHOSTUNREACH, Reason.UNREACHABLE, Status.UNHEALTHY),
        (errno.ETIMEDOUT, Reason.TIMEOUT, Status.UNHEALTHY),
        (errno.ECONNRESET, Reason.CLOSED, Status.UNHEALTHY),
        (errno.ENETUNREACH, Reason.NO_ROUTE, Status.UNHEALTHY),
        (errno.EMFILE, Reason.LOCAL, Status.UNKNOWN),
        (errno.ENOSPC, Reason.LOCAL, Status.UNKNOWN),
    ],
)
def test_an_error_of_the_socket_layer_is_the_targets_fault_or_ours(number: int, reason: Reason, status: Status) -> None:
    failure = explain_os_error(OSError(number, "words"), "192.0.2.1:80")
    assert (failure.reason, failure.status) == (reason, status)
    assert failure.sentence


def test_a_failed_lookup_is_ours() -> None:
    assert explain_os_error(socket.gaierror(socket.EAI_NONAME, "unknown"), "x").reason is Reason.UNRESOLVED


def test_text_from_outside_becomes_one_bounded_printable_line() -> None:
    assert clean("a\x00b\n\tc\x1b[31m") == "a b c [31m"
    assert len(clean("x" * 10_000)) == 200


async def test_the_steps_of_a_run_end_in_its_log() -> None:
    async def answer() -> Result:
        progress.enter("asking")
        return Result(Status.HEALTHY, "well")

    progress = Progress(RunLog())
    result = await run_probe("x", 1.0, progress, answer())
    assert [line.split(": ", 1)[1] for line in result.log] == ["asking", "healthy: well"]
    assert result.latency_s > 0


async def test_a_deadline_in_a_lookup_only_alerts() -> None:
    async def hang(ours: Reason | None) -> Result:
        progress.enter("waiting", local_reason=ours)
        await asyncio.Event().wait()
        raise AssertionError

    progress = Progress(RunLog())
    assert (await run_probe("x", 0.01, progress, hang(None))).status is Status.UNHEALTHY
    assert (await run_probe("x", 0.01, progress, hang(Reason.UNRESOLVED))).is_alert_only


class Gone(asyncio.WriteTransport):
    """A TLS transport whose connection has closed. As in Python before 3.11.4, aborting it raises AttributeError."""

    def __init__(self) -> None:
        super().__init__()
        self.asked = 0

    def abort(self) -> None:
        self.asked += 1
        raise AttributeError("'NoneType' object has no attribute '_force_close'")


def test_a_connection_that_is_gone_already_is_ended_without_a_word() -> None:
    gone = Gone()
    abort(gone)
    assert gone.asked == 1


async def test_a_bug_in_a_check_is_a_result_too() -> None:
    async def stumble() -> Result:
        raise KeyError("secret")

    result = await run_probe("x", 1.0, Progress(RunLog()), stumble())
    assert result.status is Status.UNKNOWN
    assert "KeyError" in result.sentence
    assert "secret" not in result.sentence


@pytest.mark.parametrize("host", ["a..b", "x" * 300, "ü" * 80 + ".test"])
async def test_an_invalid_host_name_is_a_local_failure(host: str) -> None:
    with pytest.raises(ProbeFailed) as caught:
        await Resolver().resolve(host)
    assert caught.value.failure.reason is Reason.UNRESOLVED


async def test_whoever_answers_where_a_lost_name_led_may_be_a_stranger(monkeypatch: pytest.MonkeyPatch) -> None:
    names = NameService(monkeypatch)
    said = []
    for names.is_away in (False, True):
        look = LastKnownResolver()
        assert await look.resolve("db.example.test") == ["127.0.0.1"]
        said.append(look.qualify("it takes writes"))
    assert said == [
        (True, "it takes writes"),
        (None, "it takes writes, but its name no longer resolves, so its last known address may now belong to another server"),
    ]


@pytest.mark.parametrize(
    ("kind", "place", "protocol"), [("redis", "redis://{}", "Redis"), ("http", "http://{}/", "HTTP"), ("consul", "http://{}", "HTTP")]
)
async def test_who_takes_the_connection_and_says_nothing_is_told_from_who_is_not_there(kind: str, place: str, protocol: str) -> None:
    """The port may belong to another program, or the server may hang. An operator investigates either differently from an outage."""

    async def asked(port: int) -> Result:
        loaded = load_kind(kind)
        check = loaded(Level.LIVENESS, loaded.options_model.model_validate({"url": place.format(f"127.0.0.1:{port}")}))
        return await check.probe(0.3, RunLog())

    async with hung() as port:
        silent = await asked(port)
    async with answering(b"") as port:
        gone = await asked(port)
    assert (silent.status, gone.status) == (Status.UNHEALTHY, Status.UNHEALTHY)
    assert "accepted the connection but did not respond within 0.3 s" in silent.sentence
    assert gone.sentence.endswith(f"closed the connection without sending any {protocol} response")


@pytest.mark.parametrize(
    ("written", "host"),
    [("192.0.2.1", "192.0.2.1"), ("[2001:db8::1]", "2001:db8::1"), ("2001:db8::1", "2001:db8::1"), ("db1.test", "db1.test")],
)
def test_a_host_alone(written: str, host: str) -> None:
    assert parse_host(written) == host


@pytest.mark.parametrize("written", ["", "192.0.2.1:80", "[2001:db8::1]:80", "192.0.2.256", "192.0.2.0/24", "http://h", "a b", "u@h"])
def test_what_is_no_host_alone_is_refused(written: str) -> None:
    with pytest.raises(ValueError, match=r"^expected "):
        parse_host(written)


HOSTS = st.ip_addresses().map(str) | st.from_regex(r"[a-z][a-z0-9-]{0,5}(\.[a-z0-9]{1,5}){0,2}", fullmatch=True)


@settings(derandomize=True, database=None)
@given(HOSTS, st.integers(1, 65535))
def test_an_address_is_read_as_it_was_written(host: str, port: int) -> None:
    written = f"[{host}]" if ":" in host else host
    assert split_address(f"{written}:{port}") == (host, port)
    assert parse_host(written) == host
    with pytest.raises(ValueError, match="expected a host without a port"):
        parse_host(f"{written}:{port}")


@settings(derandomize=True, database=None)
@given(st.text("a1.:[]%/@ \n\0²-", max_size=10), st.text("0169+- _²", max_size=6))
def test_any_other_text_is_an_address_or_refused(host_text: str, port_text: str) -> None:
    try:
        host, port = split_address(f"{host_text}:{port_text}")
    except ValueError as error:
        message = str(error)
    else:
        assert (host, f"{port:0{len(port_text)}}") == (host_text.strip("[]"), port_text)
        assert not set(host) & set("[]/@ \n\0")
        return
    assert message.startswith("expected HOST:PORT")
