import asyncio
from unittest.mock import AsyncMock

import pytest
from pydantic import SecretStr

from checks.base import RunLog
from checks.network import ProbeFailed, Progress, Reason
from checks.postgres.client import Target, connect, explain_text, parse_target
from checks.postgres.write_probe import Writable, WriteProbe
from tests.servers.fake_resolver import NameService
from tests.servers.misbehaving import answering

PREFIX = 'connection failed: connection to server at "127.0.0.1", port 5432 failed: '


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (PREFIX + "FATAL:  the database system is starting up", Reason.STARTING),
        (PREFIX + "FATAL:  the database system is in recovery mode", Reason.STARTING),
        (PREFIX + "FATAL:  the database system is not yet accepting connections\nDETAIL:  Consistent …", Reason.STARTING),
        (PREFIX + "FATAL:  the database system is not accepting connections\nDETAIL:  Hot standby mode is disabled.", Reason.STARTING),
        (PREFIX + "FATAL:  the database system is shutting down", Reason.STOPPING),
        (PREFIX + "FATAL:  sorry, too many clients already", Reason.FULL),
        (PREFIX + "FATAL:  remaining connection slots are reserved for roles with the SUPERUSER attribute", Reason.FULL),
        (PREFIX + 'FATAL:  password authentication failed for user "quorate"', Reason.LOGIN),
        (PREFIX + "fe_sendauth: no password supplied", Reason.LOGIN),
        (PREFIX + 'FATAL:  no pg_hba.conf entry for host "127.0.0.1", user "x", database "y", no encryption', Reason.LOGIN),
        (PREFIX + 'FATAL:  role "x" does not exist', Reason.LOGIN),
        (PREFIX + 'FATAL:  role "x" is not permitted to log in', Reason.LOGIN),
        (PREFIX + 'FATAL:  database "y" does not exist', Reason.NO_DATABASE),
        (PREFIX + 'FATAL:  database "y" is not currently accepting connections', Reason.NO_DATABASE),
        (PREFIX + 'FATAL:  permission denied for database "y"', Reason.LOGIN),
        (PREFIX + "server does not support SSL, but SSL was required", Reason.TLS),
        (PREFIX + "SSL error: certificate verify failed", Reason.TLS),
        (PREFIX + 'root certificate file "/x" does not exist', Reason.TLS_CLIENT),
        (PREFIX + "SSL SYSCALL error: EOF detected", Reason.CLOSED),
        (PREFIX + "server closed the connection unexpectedly", Reason.CLOSED),
        (PREFIX + "received invalid response to SSL negotiation: G", Reason.GARBAGE),
        (PREFIX + "expected authentication request from server, but received H", Reason.GARBAGE),
        (PREFIX + "Connection refused\n\tIs the server running on that host?", Reason.REFUSED),
        ('connection failed: connection to server on socket "/x/.s.PGSQL.1" failed: No such file or directory', Reason.REFUSED),
        ('connection failed: connection to server on socket "/x/.s.PGSQL.1" failed: Permission denied', Reason.LOCAL),
        (PREFIX + 'FATAL:  could not access file "auto_explian": No such file or directory', Reason.LOGIN),
        (PREFIX + "No route to host", Reason.UNREACHABLE),
        (PREFIX + "Network is unreachable", Reason.NO_ROUTE),
        (PREFIX + "Connection timed out", Reason.TIMEOUT),
        ('connection failed: connection to server at "ssl-certificate-db", port 1 failed: Connection refused', Reason.REFUSED),
    ],
)
def test_libpq_error_messages_are_mapped_to_reasons(text: str, reason: Reason) -> None:
    failure = explain_text(text, "x")
    assert failure is not None
    assert failure.reason is reason


def test_message_in_another_language_is_not_classified() -> None:
    assert explain_text(PREFIX + "FATAL:  das Datenbanksystem startet", "x") is None


async def is_writable(target: Target, timeout_s: float) -> Writable:
    probe = WriteProbe()
    await probe.close()  # so that it keeps no connection
    return await probe.run(target, timeout_s)


def error_response(code: bytes, message: bytes) -> bytes:
    body = b"SFATAL\0C" + code + b"\0M" + message + b"\0\0"
    return b"E" + (len(body) + 4).to_bytes(4, "big") + body


@pytest.mark.parametrize(
    ("code", "message", "expected"),
    [
        (b"57P03", "das Datenbanksystem startet", (False, Reason.STARTING)),
        (b"53300", "tut mir leid, schon zu viele Verbindungen", (None, Reason.FULL)),
        (b"28P01", "Passwort-Authentifizierung fehlgeschlagen", (None, Reason.LOGIN)),
        (b"XX000", "unbekannt", (None, Reason.LOGIN)),
    ],
)
async def test_error_in_another_language_is_classified_by_its_sqlstate(code: bytes, message: str, expected: object) -> None:
    async with answering(error_response(code, message.encode()), after_bytes=8) as port:
        result = await is_writable(parse_target(f"host=127.0.0.1 port={port} user=u sslmode=disable"), 2.0)
    assert (result.writable, result.reason) == expected


async def test_old_style_error_text_is_an_invalid_response() -> None:
    async with answering(b"EHLO, this is no Postgres\n\0", after_bytes=8) as port:
        result = await is_writable(parse_target(f"host=127.0.0.1 port={port} user=u sslmode=disable"), 2.0)
    assert (result.writable, result.reason) == (False, Reason.GARBAGE)


def test_a_target_never_shows_its_password() -> None:
    target = parse_target("host=127.0.0.1 port=1 password=hunter2 connect_timeout=9")
    assert target.password == SecretStr("hunter2")
    assert "hunter2" not in repr(target)
    assert "connect_timeout" not in target.conninfo


def test_invalid_connection_string_is_rejected_without_echoing_it() -> None:
    with pytest.raises(ValueError, match="expected a libpq connection string"):
        parse_target("127.0.0.1:5432")
    with pytest.raises(ValueError, match="unknown libpq option sslmod"):
        parse_target("host=db sslmod=require password=hunter2")


@pytest.mark.parametrize(
    ("dsn", "message"),
    [
        ("service=main dbname=app", "expected a host: service="),
        ("postgresql://pg1,pg2/app", "expected one host"),
        ("host=pg1 port=5432,5433", "expected one host"),
    ],
)
def test_connection_string_must_name_exactly_one_host(dsn: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_target(dsn)
    assert parse_target("service=main host=pg1").host == "pg1"


def test_socket_target_is_named_by_its_directory() -> None:
    target = parse_target("host=/run/postgresql port=5433")
    assert target.is_socket
    assert target.name == "Postgres at /run/postgresql (port 5433)"


async def test_next_address_of_a_name_is_tried_when_the_connection_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    async def resolve(_: str) -> list[str]:
        return ["127.0.0.2", "127.0.0.1"]

    monkeypatch.setattr("checks.postgres.client.RESOLVER.resolve", resolve)
    async with answering(b"X" * 100) as port:
        log = RunLog()
        with pytest.raises(ProbeFailed) as caught:
            async with asyncio.timeout(60):
                await connect(parse_target(f"host=db.example.test port={port} user=u"), Progress(log))
    assert caught.value.failure.reason is Reason.GARBAGE
    assert [line for line in log.lines if "127.0.0.1" in line]


async def test_dead_leader_whose_name_no_longer_resolves_is_not_writable(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the observers could not determine its state, and would never vote against it."""
    resolver = NameService(monkeypatch)
    once_resolved, never_resolved = (parse_target(f"host={name}.example.test port=1 user=u") for name in ("gone", "never"))
    results = [await is_writable(once_resolved, 5.0)]
    resolver.is_away = True
    results += [await is_writable(target, 5.0) for target in (once_resolved, never_resolved)]
    assert [(verdict.writable, verdict.reason) for verdict in results] == [
        (False, Reason.REFUSED),
        (False, Reason.REFUSED),
        (None, Reason.UNRESOLVED),
    ]


@pytest.mark.parametrize(("in_recovery", "expected"), [(False, [True, None]), (True, [False, False])])
async def test_primary_at_the_last_known_address_of_an_unresolvable_name_is_unknown(
    monkeypatch: pytest.MonkeyPatch, in_recovery: bool, expected: list[bool | None]
) -> None:
    """The address may now belong to another server. Mistaken for the former leader, it would block every promotion and be fenced."""
    resolver = NameService(monkeypatch)
    target = parse_target("host=db.example.test user=u")
    monkeypatch.setattr("checks.postgres.client._connect_once", AsyncMock())
    monkeypatch.setattr("checks.postgres.write_probe.query_value", AsyncMock(return_value=in_recovery))
    before = await is_writable(target, 5.0)
    resolver.is_away = True
    after = await is_writable(target, 5.0)
    assert [before.writable, after.writable] == expected
    assert after.reason is (Reason.READ_ONLY if in_recovery else Reason.UNRESOLVED)


@pytest.mark.parametrize(("reason", "writable"), [(Reason.NO_ROUTE, False), (Reason.UNREACHABLE, False), (Reason.LOCAL, None)])
async def test_unreachable_leader_is_not_writable(monkeypatch: pytest.MonkeyPatch, reason: Reason, writable: bool | None) -> None:
    async def connect(*_: object) -> None:
        raise ProbeFailed(reason, "words")

    monkeypatch.setattr("checks.postgres.pool.connect", connect)
    assert (await is_writable(parse_target("host=192.0.2.1 user=u"), 5.0)).writable is writable


def test_writable_results_compare_by_value() -> None:
    assert Writable(None, Reason.LOGIN, "x") == Writable(None, Reason.LOGIN, "x")
