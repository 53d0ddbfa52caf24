"""The TLS check against a small TLS server and a real Postgres."""

import asyncio
import datetime as dt
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from checks.base import Level, Result, RunLog, Status
from checks.tls import DAY_S, TlsCheck, TlsFacts, TlsOptions, evaluate
from tests.servers.postgres import PostgresServer, chown_to_os_user


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"address": f"{host}:{port}"}


@pytest.fixture
def authority(tmp_path: Path) -> trustme.CA:
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    return ca


@asynccontextmanager
async def serving(authority: trustme.CA, *names: str, days: float = 90) -> AsyncIterator[int]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    expires_at = dt.datetime.now(dt.UTC) + dt.timedelta(days=days)
    authority.issue_cert(*names, not_before=expires_at - dt.timedelta(days=99), not_after=expires_at).configure_cert(context)
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, ssl=context)
    async with server:
        yield server.sockets[0].getsockname()[1]


async def probe(port: int, directory: Path, **options: object) -> Result:
    config = {"address": f"127.0.0.1:{port}", "ca": directory / "ca.pem", **options}
    return await TlsCheck(Level.READINESS, TlsOptions.model_validate(config)).probe(20.0, RunLog())


@pytest.mark.parametrize(
    ("names", "days", "checked_names", "status", "message"),
    [
        (["127.0.0.1"], 90, [], Status.HEALTHY, "127.0.0.1 expires in 90 days"),
        (["127.0.0.1"], 10, [], Status.DEGRADED, "expires in 10 days (degraded_before_expiry: 14 days)"),
        (["127.0.0.1"], 1, [], Status.UNHEALTHY, "expires in 24 h (unhealthy_before_expiry: 3 days)"),
        (["127.0.0.1"], -1, [], Status.UNHEALTHY, "has expired"),
        (["db.example.test", "*.db.example.test"], 90, ["db.example.test", "a.db.example.test"], Status.HEALTHY, "expires in"),
        (
            ["db.example.test"],
            90,
            ["db.example.test", "other.example.test"],
            Status.UNHEALTHY,
            "of other.example.test is not valid for this name",
        ),
    ],
)
async def test_certificate_expiry_and_names_are_checked(
    authority: trustme.CA, tmp_path: Path, names: list[str], days: float, checked_names: list[str], status: Status, message: str
) -> None:
    async with serving(authority, *names, days=days) as port:
        result = await probe(port, tmp_path, names=checked_names)
    assert (result.status, message in result.sentence) == (status, True), result.sentence


async def test_intermediate_ca_that_expires_first_determines_the_reported_expiry(authority: trustme.CA, tmp_path: Path) -> None:
    child = authority.create_child_ca()
    expires_at = (dt.datetime.now(dt.UTC) + dt.timedelta(days=10)).replace(microsecond=0)
    old = x509.load_pem_x509_certificate(child.cert_pem.bytes())
    builder = x509.CertificateBuilder(
        old.issuer, old.subject, old.public_key(), 1, old.not_valid_before_utc, expires_at, list(old.extensions)
    )
    child._certificate = builder.sign(authority._private_key, hashes.SHA256())
    async with serving(child, "127.0.0.1") as port:
        result = await probe(port, tmp_path)
    assert (result.status, result.facts) == (Status.DEGRADED, TlsFacts("127.0.0.1", expires_at.timestamp()))
    assert "CA certificate" in result.sentence


@pytest.mark.usefixtures("authority")
async def test_certificate_from_an_untrusted_ca_is_unhealthy(tmp_path: Path) -> None:
    async with serving(trustme.CA(), "127.0.0.1") as port:
        result = await probe(port, tmp_path)
    assert (result.status, "is not trusted" in result.sentence) == (Status.UNHEALTHY, True), result.sentence


@pytest.mark.extended
@pytest.mark.slow
async def test_real_postgres_is_checked_through_its_own_tls_negotiation(
    authority: trustme.CA, tmp_path: Path, make_postgres: Callable[[], PostgresServer]
) -> None:
    server = make_postgres()
    await asyncio.to_thread(server.initdb)
    await asyncio.to_thread(server.start)
    without_tls = await probe(server.port, tmp_path, protocol="postgres")
    assert (without_tls.status, "does not support TLS (ssl = off)" in without_tls.sentence) == (Status.UNHEALTHY, True), (
        without_tls.sentence
    )
    issued = authority.issue_cert("127.0.0.1")
    issued.cert_chain_pems[0].write_to_path(server.data_dir / "server.crt")
    issued.private_key_pem.write_to_path(server.data_dir / "server.key")
    for file in ("server.crt", "server.key"):
        (server.data_dir / file).chmod(0o600)
        chown_to_os_user(server.data_dir / file)
    await asyncio.to_thread(server.psql, "ALTER SYSTEM SET ssl = on")
    await asyncio.to_thread(server.psql, "SELECT pg_reload_conf()")
    with_tls = await probe(server.port, tmp_path, protocol="postgres")
    assert with_tls.status is Status.HEALTHY, with_tls.sentence


def test_remaining_validity_determines_the_status() -> None:
    options = TlsOptions(address="db:5432", degraded_before_expiry=10 * DAY_S, unhealthy_before_expiry=DAY_S)
    assert [evaluate(options, "db", days * DAY_S)[0] for days in (11, 9, 0.5)] == [Status.HEALTHY, Status.DEGRADED, Status.UNHEALTHY]


@pytest.mark.parametrize(("days", "causes"), [(90, ()), (10, ("certificate_expires_soon",)), (-1, ("certificate_expired",))])
async def test_only_the_expiry_counts_without_verification(tmp_path: Path, days: int, causes: tuple[str, ...]) -> None:
    async with serving(trustme.CA(), "other.example.test", days=days) as port:
        assert (await probe(port, tmp_path, ca=None, verify=False)).causes == causes


@pytest.mark.parametrize(
    ("regular", "irregular"),
    [(b"\x0c\x03a_b", b"\x13\x03a_b"), (b"\x01\x01\xff", b"\x01\x01\x00")],
    ids=["underscore in a PrintableString", "explicit default"],
)
async def test_irregular_certificate_that_openssl_accepts_is_read(tmp_path: Path, regular: bytes, irregular: bytes) -> None:
    issued = trustme.CA().issue_cert("127.0.0.1", common_name="a_b", not_after=dt.datetime.now(dt.UTC) + dt.timedelta(days=10))
    der = ssl.PEM_cert_to_DER_cert(issued.cert_chain_pems[0].bytes().decode())
    assert regular in der
    (tmp_path / "server.pem").write_text(
        ssl.DER_cert_to_PEM_cert(der.replace(regular, irregular)) + issued.private_key_pem.bytes().decode()
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, ssl=context) as server:
        result = await probe(server.sockets[0].getsockname()[1], tmp_path, ca=None, verify=False)
    assert result.causes == ("certificate_expires_soon",)
