import asyncio
import errno
import socket

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.toolkit.text import clean
from checks.base import Level, Result, RunLog, Status
from checks.loading import load_kind
from checks.network import (
    LastKnownResolver,
    ProbeFailed,
    Progress,
    Reason,
    Resolver,
    explain_os_error,
    parse_host,
    run_probe,
    split_address,
)
from tests.polling import WAIT_LIMIT_S
from tests.servers.fake_resolver import NameService
from tests.servers.misbehaving import answering, hung


@pytest.mark.parametrize(
    ("address", "expected"),
    [("192.0.2.1:443", ("192.0.2.1", 443)), ("db.example.test:5432", ("db.example.test", 5432)), ("[2001:db8::1]:80", ("2001:db8::1", 80))],
)
def test_address_is_split_into_host_and_port(address: str, expected: tuple[str, int]) -> None:
    assert split_address(address) == expected


@pytest.mark.parametrize("address", ["", "host", "host:", ":80", "host:0", "host:65536", "host:http", "2001:db8::1:80", "host:٣", " h:1"])
def test_invalid_address_is_refused(address: str) -> None:
    with pytest.raises(ValueError, match="HOST:PORT"):
        split_address(address)


@pytest.mark.parametrize(
    ("error_number", "reason", "status"),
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
def test_socket_error_is_classified_as_remote_or_local(error_number: int, reason: Reason, status: Status) -> None:
    failure = explain_os_error(OSError(error_number, "words"), "192.0.2.1:80")
    assert (failure.reason, failure.status) == (reason, status)
    assert failure.sentence


def test_failed_lookup_has_the_reason_unresolved() -> None:
    assert explain_os_error(socket.gaierror(socket.EAI_NONAME, "unknown"), "x").reason is Reason.UNRESOLVED


def test_text_from_outside_becomes_one_bounded_printable_line() -> None:
    assert clean("a\x00b\n\tc\x1b[31m") == "a b c [31m"
    assert len(clean("x" * 10_000)) == 200


async def test_steps_of_a_probe_are_recorded_in_its_log() -> None:
    async def answer() -> Result:
        progress.enter("asking")
        return Result(Status.HEALTHY, "well")

    progress = Progress(RunLog())
    result = await run_probe("x", WAIT_LIMIT_S, progress, answer())
    assert [line.split(": ", 1)[1] for line in result.log] == ["asking", "healthy: well"]
    assert result.latency_s > 0


async def test_timeout_during_a_dns_lookup_gives_an_alert_only_result() -> None:
    async def hang(local_reason: Reason | None) -> Result:
        progress.enter("waiting", local_reason=local_reason)
        await asyncio.Event().wait()
        raise AssertionError

    progress = Progress(RunLog())
    assert (await run_probe("x", 0.01, progress, hang(None))).status is Status.UNHEALTHY
    assert (await run_probe("x", 0.01, progress, hang(Reason.UNRESOLVED))).is_alert_only


async def test_bug_in_a_check_yields_an_unknown_result_without_details() -> None:
    async def buggy_probe() -> Result:
        raise KeyError("secret")

    result = await run_probe("x", WAIT_LIMIT_S, Progress(RunLog()), buggy_probe())
    assert result.status is Status.UNKNOWN
    assert "KeyError" in result.sentence
    assert "secret" not in result.sentence


@pytest.mark.parametrize("host", ["a..b", "x" * 300, "ü" * 80 + ".test"])
async def test_an_invalid_host_name_is_a_local_failure(host: str) -> None:
    with pytest.raises(ProbeFailed) as caught:
        await Resolver().resolve(host)
    assert caught.value.failure.reason is Reason.UNRESOLVED


async def test_verdict_from_the_last_known_address_of_an_unresolvable_name_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    name_service = NameService(monkeypatch)
    verdicts = []
    for name_service.is_away in (False, True):
        resolver = LastKnownResolver()
        assert await resolver.resolve("db.example.test") == ["127.0.0.1"]
        verdicts.append(resolver.qualify("it takes writes"))
    assert verdicts == [
        (True, "it takes writes"),
        (None, "it takes writes, but its name no longer resolves, so its last known address may now belong to another server"),
    ]


@pytest.mark.parametrize(
    ("kind", "url_template", "protocol"),
    [("redis", "redis://{}", "Redis"), ("http", "http://{}/", "HTTP"), ("consul", "http://{}", "HTTP")],
)
async def test_silent_server_is_distinguished_from_one_that_closes_the_connection(kind: str, url_template: str, protocol: str) -> None:
    """The port may belong to another program, or the server may hang. An operator investigates either differently from an outage."""

    async def probe(port: int, timeout_s: float) -> Result:
        check_type = load_kind(kind)
        check = check_type(Level.LIVENESS, check_type.options_model.model_validate({"url": url_template.format(f"127.0.0.1:{port}")}))
        try:
            return await check.probe(timeout_s, RunLog())
        finally:
            await check.close()

    async with hung() as port:
        silent = await probe(port, 3)
    async with answering(b"") as port:
        closed = await probe(port, WAIT_LIMIT_S)
    assert (silent.status, closed.status) == (Status.UNHEALTHY, Status.UNHEALTHY)
    assert "accepted the connection but did not respond within 3 s" in silent.sentence
    assert closed.sentence.endswith(f"closed the connection without sending any {protocol} response")


@pytest.mark.parametrize(
    ("text", "host"),
    [("192.0.2.1", "192.0.2.1"), ("[2001:db8::1]", "2001:db8::1"), ("2001:db8::1", "2001:db8::1"), ("db1.test", "db1.test")],
)
def test_host_without_a_port_is_parsed(text: str, host: str) -> None:
    assert parse_host(text) == host


@pytest.mark.parametrize("text", ["", "192.0.2.1:80", "[2001:db8::1]:80", "192.0.2.256", "192.0.2.0/24", "http://h", "a b", "u@h"])
def test_invalid_host_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"^expected "):
        parse_host(text)


HOSTS = st.ip_addresses().map(str) | st.from_regex(r"[a-z][a-z0-9-]{0,5}(\.[a-z0-9]{1,5}){0,2}", fullmatch=True)


@settings(derandomize=True, database=None)
@given(HOSTS, st.integers(1, 65535))
def test_formatted_host_and_port_round_trip(host: str, port: int) -> None:
    text = f"[{host}]" if ":" in host else host
    assert split_address(f"{text}:{port}") == (host, port)
    assert parse_host(text) == host
    with pytest.raises(ValueError, match="expected a host without a port"):
        parse_host(f"{text}:{port}")


@settings(derandomize=True, database=None)
@given(st.text("a1.:[]%/@ \n\0²-", max_size=10), st.text("0169+- _²", max_size=6))
def test_arbitrary_text_is_either_parsed_as_an_address_or_refused(host_text: str, port_text: str) -> None:
    try:
        host, port = split_address(f"{host_text}:{port_text}")
    except ValueError as error:
        message = str(error)
    else:
        assert (host, f"{port:0{len(port_text)}}") == (host_text.strip("[]"), port_text)
        assert not set(host) & set("[]/@ \n\0")
        return
    assert message.startswith("expected HOST:PORT")
