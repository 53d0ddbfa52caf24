"""Tests of the watchdog's control socket. No client can block it or crash it."""

import os
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from agent.watchdog import control_socket as module
from agent.watchdog.control_socket import MAX_CLIENTS, ControlSocket
from agent.watchdog.protocol import (
    MAX_REQUEST_BYTES,
    Adopt,
    Done,
    Fenced,
    FenceNow,
    Refused,
    Reply,
    Report,
    Request,
    Status,
    decode_reply,
    encode,
)
from tests.features import require_root
from tests.polling import WAIT_LIMIT_S


class SocketServer:
    """A control socket, with the requests that it has received and a way to connect clients."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.path = str(directory / "s")
        self.stack = stack
        self.requests: list[tuple[socket.socket, Request]] = []
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
        listener.bind(self.path)
        listener.listen(64)
        self.control_socket = ControlSocket(listener, self.handle)
        stack.callback(self.control_socket.close)

    def handle(self, client: socket.socket, request: Request) -> Reply | None:
        self.requests.append((client, request))
        return None if isinstance(request, FenceNow) else Done()

    def connect(self) -> socket.socket:
        connection = self.stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        connection.connect(self.path)
        connection.settimeout(0)
        return connection

    def serve(self, iterations: int = 5) -> None:
        for _ in range(iterations):
            self.control_socket.wait_and_serve(0)

    def request(self, client: socket.socket, data: bytes) -> Reply:
        client.send(data)
        self.serve()
        return decode_reply(client.recv(100_000))


@pytest.fixture
def server(tmp_path: Path) -> Iterator[SocketServer]:
    with ExitStack() as stack:
        yield SocketServer(tmp_path, stack)


def test_valid_request_is_passed_to_the_handler_and_answered(server: SocketServer) -> None:
    assert server.request(server.connect(), encode(Adopt("g"))) == Done()
    assert [request for _, request in server.requests] == [Adopt("g")]


def test_deferred_reply_goes_only_to_the_client_that_asked(server: SocketServer) -> None:
    first = server.connect()
    second = server.connect()
    first.send(encode(FenceNow("g")))
    server.serve()
    with pytest.raises(BlockingIOError):
        first.recv(100)
    requester = server.requests[0][0]
    server.control_socket.send_reply(requester, Fenced(0, 3))
    assert decode_reply(first.recv(100)) == Fenced(0, 3)
    first.close()
    server.serve()
    third = server.connect()
    server.serve()
    server.control_socket.send_reply(requester, Fenced(0, 3))  # that client is gone, and another may have its descriptor number by now
    for client in (second, third):
        with pytest.raises(BlockingIOError):
            client.recv(100)


def test_malformed_message_is_refused_and_the_connection_stays_open(server: SocketServer) -> None:
    client = server.connect()
    assert server.request(client, b"\0\1") == Refused("malformed", "the message is not valid JSON")
    reply = server.request(client, b"x" * (MAX_REQUEST_BYTES + 1))
    assert reply == Refused("malformed", f"the message is longer than {MAX_REQUEST_BYTES} bytes")
    assert server.request(client, encode(Status())) == Done()


@given(data=st.binary(min_size=1, max_size=200))
@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
def test_random_bytes_are_refused(server: SocketServer, data: bytes) -> None:
    client = server.connect()
    reply = server.request(client, data)
    client.close()
    server.serve()
    assert isinstance(reply, Refused)


def test_a_client_that_does_not_read_is_dropped(server: SocketServer) -> None:
    stalled_client = server.connect()
    stalled_client.send(encode(FenceNow("g")))
    server.serve()
    requester = server.requests[0][0]
    started = time.monotonic()
    for _ in range(5000):
        server.control_socket.send_reply(requester, Report(()))
        if requester.fileno() < 0:
            break
    assert requester.fileno() < 0
    assert time.monotonic() - started < WAIT_LIMIT_S
    assert server.request(server.connect(), encode(Status())) == Done()


def test_client_that_sends_continuously_does_not_starve_others(server: SocketServer) -> None:
    busy_client = server.connect()
    while True:
        try:
            busy_client.send(encode(FenceNow("g")))
        except BlockingIOError:
            break
    server.serve(1)
    server.control_socket.wait_and_serve(0)
    assert len(server.requests) == module.MESSAGES_PER_ITERATION
    assert server.request(server.connect(), encode(Status())) == Done()


def test_number_of_clients_is_limited(server: SocketServer) -> None:
    clients = [server.connect() for _ in range(MAX_CLIENTS)]
    server.serve(MAX_CLIENTS)
    one_more = server.connect()
    server.serve()
    assert decode_reply(one_more.recv(1000)) == Refused("busy", f"too many connections (the limit is {MAX_CLIENTS})")
    assert one_more.recv(1000) == b""
    clients[0].close()
    server.serve()
    assert server.request(server.connect(), encode(Status())) == Done()


def test_connection_from_another_user_is_refused(server: SocketServer, monkeypatch: pytest.MonkeyPatch) -> None:
    other_user = server.connect()
    real = struct.unpack
    monkeypatch.setattr(struct, "unpack", lambda layout, data: (1, 4242, 1) if layout == "3i" else real(layout, data))
    server.serve()
    monkeypatch.undo()
    assert decode_reply(other_user.recv(1000)) == Refused(
        "forbidden", f"user 4242 is not allowed to connect to the watchdog of user {os.geteuid()}"
    )


def test_peer_credentials_from_the_kernel_identify_another_user() -> None:
    require_root()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
        directory.chmod(0o755)
        server = SocketServer(directory, stack)
        Path(server.path).chmod(0o777)  # otherwise the file mode alone would keep it out
        _connect_as_user_nobody(server)


def _connect_as_user_nobody(server: SocketServer) -> None:
    code = """
import os, socket, sys
os.setuid(65534)
client = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
client.settimeout(60)
client.connect(sys.argv[1])
sys.exit(0 if b"forbidden" in client.recv(1000) else 2)
"""
    with subprocess.Popen([sys.executable, "-c", code, server.path]) as child:
        deadline = time.monotonic() + WAIT_LIMIT_S
        while child.poll() is None and time.monotonic() < deadline:
            server.serve(1)
    assert child.returncode == 0


def test_wakeup_descriptor_ends_the_wait(server: SocketServer) -> None:
    read, write = os.pipe()
    server.control_socket.add_wakeup_fd(read)
    os.write(write, b"!" * 100)
    started = time.monotonic()
    server.control_socket.wait_and_serve(200_000)
    server.control_socket.wait_and_serve(0)
    assert time.monotonic() - started < WAIT_LIMIT_S, "it would have waited for 200 s"
    with pytest.raises(BlockingIOError):
        os.read(read, 1)
    os.close(read)
    os.close(write)


@pytest.mark.parametrize("error", [BlockingIOError(11, "again"), OSError(24, "too many open files")])
def test_socket_keeps_working_after_accept_fails(server: SocketServer, monkeypatch: pytest.MonkeyPatch, error: OSError) -> None:
    class FailingListener:
        def __init__(self, real: socket.socket) -> None:
            self.fileno: Callable[[], int] = real.fileno

        def accept(self) -> None:
            raise error

    client = server.connect()
    with monkeypatch.context() as patch:
        patch.setattr(server.control_socket, "_listener", FailingListener(server.control_socket._listener))
        server.serve()
    assert server.request(client, encode(Status())) == Done()
