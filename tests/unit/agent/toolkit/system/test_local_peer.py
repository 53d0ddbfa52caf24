import os
import socket

import pytest

from agent.toolkit.system.local_peer import find_uid, is_loopback, uid_of_peer


def connected(host: str) -> tuple[socket.socket, socket.socket]:
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as listener:
        listener.bind((host, 0))
        listener.listen(1)
        client = socket.create_connection(listener.getsockname()[:2], timeout=5)
        server, _ = listener.accept()
    return client, server


async def test_uid_of_the_peer_socket_is_found(loopback_address: str) -> None:
    client, server = connected(loopback_address)
    with client, server:
        assert find_uid(server.getpeername()[:2], server.getsockname()[:2]) == os.getuid()
        assert await uid_of_peer(server.getpeername()[:2], server.getsockname()[:2]) == os.getuid()


def test_ipv4_mapped_ipv6_addresses_are_unwrapped() -> None:
    client, server = connected("127.0.0.1")
    with client, server:
        peer = server.getpeername()
        local = server.getsockname()
        assert find_uid((f"::ffff:{peer[0]}", peer[1]), (f"::ffff:{local[0]}", local[1])) == os.getuid()


def test_closed_connection_has_no_uid() -> None:
    """The kernel reports it as UID 0, and a client that closes at once must not be treated as root."""
    client, server = connected("127.0.0.1")
    with server:
        peer = server.getpeername()
        local = server.getsockname()
        client.close()
        assert find_uid(peer, local) is None


async def test_nonexistent_connection_has_no_uid() -> None:
    assert find_uid(("127.0.0.1", 1), ("127.0.0.1", 2)) is None
    assert await uid_of_peer(("no address", 1), ("127.0.0.1", 2)) is None


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("127.0.0.1", True),
        ("127.8.9.1", True),
        ("::1", True),
        ("::ffff:127.0.0.1", True),
        ("192.0.2.1", False),
        ("::", False),
        ("x", False),
    ],
)
def test_loopback_addresses_are_recognised(host: str, expected: bool) -> None:
    assert is_loopback(host) is expected
