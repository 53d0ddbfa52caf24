"""Closes the sockets of a stopped server, so that its clients see what they would see after a kill, and makes it listen again.

Each socket is borrowed from its process with pidfd_getfd, which needs Linux 5.6 and the permission to trace that process. No call waits
for the network. All functions raise OSError.
"""
# pathlib would cost 1 MB of locked memory:
# ruff: noqa: PTH104, PTH114, PTH115, PTH118, PTH120

from __future__ import annotations

import contextlib
import errno
import os
import socket
import sys
from collections.abc import Iterator
from typing import NamedTuple

from agent.watchdog.linux import abort_connection, pidfd_getfd, pidfd_open
from agent.watchdog.process_access import inspect

HIDDEN_SUFFIX = ".suspended"
MAX_SYMBOLIC_LINKS = 40
MAX_QUEUED_CONNECTIONS = 4096
MAX_UNREAD_BYTES = 1 << 20
"""More than the buffer of a Unix socket holds by default."""
_BACKLOG_IN_TCP_INFO = slice(28, 32)
"""`tcpi_sacked`, in which a listening socket reports its backlog."""
_FAMILIES = (socket.AF_INET, socket.AF_INET6, socket.AF_UNIX)

Endpoint = int | str | bytes
"""The port of a TCP socket, or the name of a Unix socket."""


class Listener(NamedTuple):
    """A listening socket of a process. A TCP socket has a `backlog`, and a Unix socket a `path`."""

    pid: int
    descriptor: int
    endpoint: Endpoint
    backlog: int = 0
    path: str = ""


def sockets_of(pid: int, first: int = 0) -> Iterator[tuple[int, socket.socket]]:
    """Yield each TCP or Unix stream socket of a process, with its descriptor there. It can be used until the next one is requested.

    The descriptor `first` is tried before the others are listed.
    """
    for descriptor in _descriptors_of(pid, first):
        if (borrowed := _borrow_if_socket(pid, descriptor)) is not None:
            with borrowed:
                if borrowed.type == socket.SOCK_STREAM and borrowed.family in _FAMILIES:
                    yield descriptor, borrowed


def _descriptors_of(pid: int, first: int) -> Iterator[int]:
    yield first
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        yield from (descriptor for descriptor in map(int, inspect(pid, "fd", os.listdir)) if descriptor != first)


def _borrow_if_socket(pid: int, descriptor: int) -> socket.socket | None:
    try:
        return _borrow(pid, descriptor) if inspect(pid, f"fd/{descriptor}", os.readlink).startswith("socket:") else None
    except OSError as error:
        if error.errno in {errno.ENOENT, errno.ESRCH, errno.EBADF, errno.ENOTSOCK}:  # closed since the descriptors were listed
            return None
        raise


def _borrow(pid: int, descriptor: int) -> socket.socket:
    pidfd = pidfd_open(pid)
    try:
        copy = pidfd_getfd(pidfd, descriptor)
    finally:
        os.close(pidfd)
    try:
        return socket.socket(fileno=copy)
    except OSError:
        os.close(copy)
        raise


def endpoint_of(borrowed: socket.socket) -> Endpoint:
    """Return the local end of a socket. A connection has that of the socket that accepted it."""
    address = borrowed.getsockname()
    endpoint: Endpoint = address if borrowed.family == socket.AF_UNIX else address[1]
    return endpoint


def peer_of(borrowed: socket.socket) -> str | None:
    """Return the address and port of the other end, an empty string for a Unix socket, or None if the socket is not connected."""
    try:
        address = borrowed.getpeername()
    except OSError:
        return None
    if borrowed.family == socket.AF_UNIX:
        return ""
    return f"[{address[0]}]:{address[1]}" if borrowed.family == socket.AF_INET6 else f"{address[0]}:{address[1]}"


def as_listener(pid: int, descriptor: int, borrowed: socket.socket) -> Listener | None:
    """Describe the socket if it is listening, and verify that it can be closed for a while."""
    if not borrowed.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
        return None
    endpoint = endpoint_of(borrowed)
    if isinstance(endpoint, int):
        backlog = borrowed.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BACKLOG_IN_TCP_INFO.stop)[_BACKLOG_IN_TCP_INFO]
        return Listener(pid, descriptor, endpoint, backlog=int.from_bytes(backlog, sys.byteorder))
    if isinstance(endpoint, bytes):
        raise OSError(errno.EOPNOTSUPP, "it listens on an abstract Unix socket")
    path = _path_in_namespace_of(pid, endpoint)
    if not os.access(os.path.dirname(path), os.W_OK, effective_ids=True):
        raise OSError(errno.EROFS, f"the directory of {endpoint} is not writable")
    return Listener(pid, descriptor, endpoint, path=path)


def _path_in_namespace_of(pid: int, path: str) -> str:
    """Return a path to the file that this process knows as `path`. In a container, an absolute link must not lead to the host's file."""
    root = f"/proc/{pid}/root"
    resolved = root if path.startswith("/") else f"/proc/{pid}/cwd"
    remaining = path.split("/")
    for _ in range(MAX_SYMBOLIC_LINKS):
        while remaining and not (remaining[0] and os.path.islink(os.path.join(resolved, remaining[0]))):
            resolved = os.path.join(resolved, remaining.pop(0))
        if not remaining:
            return resolved
        target = os.readlink(os.path.join(resolved, remaining[0]))
        resolved = root if target.startswith("/") else resolved
        remaining[:1] = target.split("/")
    raise OSError(errno.ELOOP, f"{path} has too many symbolic links")


def stop_listening(listener: Listener) -> None:
    """Refuse new connections, and end those that are not accepted yet.

    A TCP socket stays bound to its port. A Unix socket could not listen again after a shutdown, so its file is renamed instead.

    The socket is left non-blocking for good. The server may already have seen it readable, and would wait in `accept` when it continues.
    """
    with _borrow(listener.pid, listener.descriptor) as borrowed:
        os.set_blocking(borrowed.fileno(), False)
        if not listener.path:
            borrowed.shutdown(socket.SHUT_RDWR)
            return
        with contextlib.suppress(FileNotFoundError):
            os.rename(listener.path, listener.path + HIDDEN_SUFFIX)
        with contextlib.suppress(BlockingIOError):
            for _ in range(MAX_QUEUED_CONNECTIONS):
                borrowed.accept()[0].close()


def listen_again(listener: Listener) -> None:
    if listener.path:
        with contextlib.suppress(FileNotFoundError):
            os.rename(listener.path + HIDDEN_SUFFIX, listener.path)
        return
    with _borrow(listener.pid, listener.descriptor) as borrowed:
        borrowed.listen(listener.backlog)


def disconnect(borrowed: socket.socket) -> None:
    """End a connection as the exit of its process would, and discard the requests that the server has not read.

    A reset is sent only if there are such requests. It is never sent again, so a client would miss it while the network is down.
    """
    with contextlib.suppress(BlockingIOError, ConnectionError, TimeoutError):
        if borrowed.family != socket.AF_UNIX and borrowed.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT):
            abort_connection(borrowed.fileno())
            return
    try:
        borrowed.shutdown(socket.SHUT_RDWR)
        borrowed.recv(MAX_UNREAD_BYTES if borrowed.family == socket.AF_UNIX else 0, socket.MSG_DONTWAIT)
    except OSError as error:
        if error.errno not in {errno.ENOTCONN, errno.ECONNRESET, errno.EAGAIN}:
            raise
