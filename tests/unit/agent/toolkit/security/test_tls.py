"""Real handshakes between the client and server contexts."""

import asyncio
import os
import ssl
from dataclasses import replace
from pathlib import Path

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from agent.toolkit.security.tls import Tls, TlsError, server_context

NAME = "db.example.test"


def issue(ca: trustme.CA, file: Path, *names: str) -> Path:
    file.with_suffix(".new").write_bytes(ca.issue_cert(*names).private_key_and_cert_chain_pem.bytes())
    return file.with_suffix(".new").replace(file)


async def handshake(server_side: ssl.SSLContext, tls: Tls) -> bytes | None:
    """Return the certificate that the server at 127.0.0.1 presents, or None if either side refuses."""

    def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello")
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0, ssl=server_side) as server:
        try:
            reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname(), ssl=tls.context())
            try:
                certificate: bytes = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
                return certificate if await reader.read(5) == b"hello" else None
            finally:
                writer.transport.abort()
        except OSError:
            return None


@pytest.mark.parametrize(
    ("settings", "is_accepted"),
    [
        ({}, False),
        ({"server_name": NAME}, True),
        ({"server_name": "192.0.2.1"}, True),
        ({"server_name": "other.example.test"}, False),
        ({"server_name": NAME, "ca": None}, False),
        ({"verify_name": False}, True),
        ({"verify_name": False, "ca": None}, False),
        ({"verify_name": False, "server_name": "other.example.test"}, False),
        ({"verify": False, "ca": None}, True),
        ({"verify": False, "cert": None}, False),
    ],
    ids=str,
)
async def test_handshake_succeeds_or_fails_according_to_the_verification_settings(
    tmp_path: Path, settings: dict[str, object], is_accepted: bool
) -> None:
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    server_pem = issue(ca, tmp_path / "server.pem", NAME, "192.0.2.1")
    tls = replace(Tls(tmp_path / "ca.pem", cert=issue(ca, tmp_path / "client.pem", "client")), **settings)  # type: ignore[arg-type]
    assert (await handshake(server_context(server_pem, server_pem, tmp_path / "ca.pem"), tls) is not None) is is_accepted


async def test_a_ca_without_key_usage_is_accepted_from_inline_data(tmp_path: Path) -> None:
    """`openssl req -x509` makes such a CA. Python's default context rejects it."""
    ca = trustme.CA()
    original_ca = x509.load_pem_x509_certificate(ca.cert_pem.bytes())
    key = serialization.load_pem_private_key(ca.private_key_pem.bytes(), None)
    extensions = [extension for extension in original_ca.extensions if not isinstance(extension.value, x509.KeyUsage)]
    ca_without_key_usage = x509.CertificateBuilder(
        original_ca.issuer,
        original_ca.subject,
        original_ca.public_key(),
        original_ca.serial_number,
        original_ca.not_valid_before_utc,
        original_ca.not_valid_after_utc,
        extensions,
    ).sign(key, hashes.SHA256())
    (tmp_path / "ca.pem").write_bytes(pem := ca_without_key_usage.public_bytes(serialization.Encoding.PEM))
    server_pem = issue(ca, tmp_path / "server.pem", "127.0.0.1")
    client = ca.issue_cert("client")
    tls = Tls(pem, cert=client.cert_chain_pems[0].bytes(), key=client.private_key_pem.bytes())
    assert await handshake(server_context(server_pem, server_pem, tmp_path / "ca.pem"), tls)
    assert "PRIVATE" not in repr(tls)


async def test_client_and_server_reload_tls_files_and_keep_the_old_ones_if_a_reload_fails(tmp_path: Path) -> None:
    old = trustme.CA()
    new = trustme.CA()
    ca_file = tmp_path / "ca.pem"
    old.cert_pem.write_to_path(ca_file)
    server_pem = issue(old, tmp_path / "server.pem", "127.0.0.1")
    server = server_context(server_pem, server_pem, None)
    tls = Tls(ca_file)
    first = await handshake(server, tls)
    issue(new, server_pem, "127.0.0.1")
    assert await handshake(server, tls) is None
    new.cert_pem.write_to_path(ca_file, append=True)
    second = await handshake(server, tls)
    assert None is not first != second is not None
    server_pem.write_bytes(server_pem.read_bytes()[:300])
    ca_file.unlink()
    assert await handshake(server, tls) == second


@pytest.mark.parametrize(
    ("field", "fault", "cause"),
    [
        ("ca", "missing", "No such file"),
        ("ca", "text", "no certificate"),
        ("ca", "pipe", "not a regular file"),
        ("cert", "text", "PEM"),
        ("key", "pipe", "not a regular file"),
        ("key", "other", "does not belong"),
        ("key", "encrypted", "passphrase"),
    ],
)
def test_an_unusable_file_is_named_with_the_cause(tmp_path: Path, field: str, fault: str, cause: str) -> None:
    other = trustme.CA().private_key_pem.bytes()
    encrypted = serialization.load_pem_private_key(other, None).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"secret")
    )
    bad = tmp_path / "bad"
    if fault == "pipe":
        os.mkfifo(bad)
    elif fault != "missing":
        bad.write_bytes({"text": b"nonsense", "other": other, "encrypted": encrypted}[fault])
    with pytest.raises(TlsError, match=f"{bad}: .*{cause}"):
        replace(Tls(verify=False, cert=issue(trustme.CA(), tmp_path / "own.pem", NAME)), **{field: bad}).context()
