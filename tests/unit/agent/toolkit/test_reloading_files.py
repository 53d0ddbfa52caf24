from __future__ import annotations

import asyncio
import logging
import os
import ssl
from functools import partial
from pathlib import Path

import pytest
import trustme

from agent.toolkit.reloading_files import ReloadingFile, ReloadingTlsContext


def write(file: Path, text: str) -> None:
    """As a tool does it: a new file in the old one's place."""
    (file.parent / "new").write_text(text, encoding="utf-8")
    os.replace(file.parent / "new", file)  # noqa: PTH105 - shorter than it says


def number_in(file: Path) -> int:
    return int(file.read_text(encoding="utf-8"))


def test_a_changed_file_counts_and_an_unchanged_one_is_not_read_again(tmp_path: Path) -> None:
    file, reads = tmp_path / "number", []
    write(file, "1")

    def make() -> int:
        reads.append(file)
        return number_in(file)

    followed = ReloadingFile((file,), make)
    assert (followed.get(), followed.get(), len(reads)) == (1, 1, 1)
    write(file, "2")
    assert (followed.get(), followed.get(), len(reads)) == (2, 2, 2)


def test_half_a_file_keeps_the_old_value_and_is_told_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    file = tmp_path / "number"
    write(file, "1")
    followed = ReloadingFile((file,), partial(number_in, file))
    assert followed.get() == 1
    write(file, "")
    with caplog.at_level(logging.WARNING):
        assert (followed.get(), followed.get()) == (1, 1)
        assert len(caplog.messages) == 1
        file.unlink()
        assert followed.get() == 1
        assert len(caplog.messages) == 2
        assert str(file) in caplog.messages[1]
    write(file, "3")
    assert followed.get() == 3


def test_what_never_held_anything_is_an_error_each_time(tmp_path: Path) -> None:
    followed = ReloadingFile((tmp_path / "none",), partial(number_in, tmp_path / "none"))
    for _ in range(2):
        with pytest.raises(FileNotFoundError):
            followed.get()


async def shown_by(port: int, authority: Path) -> int:
    """The serial number of the certificate that a server shows."""
    trust = ssl.create_default_context(cafile=authority)
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=trust, server_hostname="db.example.test")
    shown = writer.get_extra_info("peercert")
    writer.close()
    await reader.read()
    return int(shown["serialNumber"], 16)


async def test_a_server_shows_its_renewed_certificate_to_the_next_client(tmp_path: Path) -> None:
    authority, file = trustme.CA(), tmp_path / "own.pem"
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")

    def renew() -> None:
        write(file, authority.issue_cert("db.example.test").private_key_and_cert_chain_pem.bytes().decode())

    def make() -> ssl.SSLContext:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(file)
        return context

    renew()
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, ssl=ReloadingTlsContext((file,), make))
    async with server:
        port = server.sockets[0].getsockname()[1]
        first = await shown_by(port, tmp_path / "ca.pem")
        assert await shown_by(port, tmp_path / "ca.pem") == first
        renew()
        second = await shown_by(port, tmp_path / "ca.pem")
        write(file, file.read_text(encoding="utf-8")[:300])
        assert first != second == await shown_by(port, tmp_path / "ca.pem")
