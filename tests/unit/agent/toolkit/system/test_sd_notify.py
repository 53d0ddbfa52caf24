import socket
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from agent.toolkit.system.sd_notify import notify
from tests.unit.agent.node_harness import fast_directory


@contextmanager
def listening(address: str) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as channel:
        channel.bind("\0" + address[1:] if address.startswith("@") else address)
        yield channel


def test_one_datagram_is_sent_to_a_path(monkeypatch: pytest.MonkeyPatch) -> None:
    with fast_directory() as directory, listening(f"{directory}/notify") as channel:
        monkeypatch.setenv("NOTIFY_SOCKET", f"{directory}/notify")
        notify("STATUS=leads für alle")
        assert channel.recv(100) == "STATUS=leads für alle".encode()
        with pytest.raises(BlockingIOError):
            channel.recv(100)


def test_datagram_is_sent_to_an_abstract_socket(monkeypatch: pytest.MonkeyPatch) -> None:
    with listening("@quorate-unit-notify") as channel:
        monkeypatch.setenv("NOTIFY_SOCKET", "@quorate-unit-notify")
        notify("READY=1")
        assert channel.recv(100) == b"READY=1"


@pytest.mark.parametrize("address", [None, "", "/nowhere/notify", "/" + "x" * 200, "@nobody-listens-here", "relative/none"])
def test_missing_or_unreachable_socket_is_ignored(address: str | None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    if address is not None:
        monkeypatch.setenv("NOTIFY_SOCKET", address)
    notify("READY=1")


def test_slow_reader_does_not_block_the_sender(monkeypatch: pytest.MonkeyPatch) -> None:
    with listening("@quorate-unit-slow") as channel:
        monkeypatch.setenv("NOTIFY_SOCKET", "@quorate-unit-slow")
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        for _ in range(2000):
            notify("STATUS=" + "x" * 1000)
