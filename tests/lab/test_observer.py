"""The observer dates a Consul outage correctly, tested against a server that stops responding."""

from __future__ import annotations

import json
import socket
import threading
import time

import pytest

from tests.lab.observer import TIMEOUT_S, ConsulWatch

ADDRESS = ("127.77.0.1", 8500)
TAKEN = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue"


def answer_once(listener: socket.socket, ends: threading.Event) -> None:
    connection, _ = listener.accept()
    with connection:
        connection.recv(4096)
        connection.sendall(TAKEN)
        ends.wait(30)


def test_consul_takes_no_writes_since_the_first_in_vain_was_sent(capsys: pytest.CaptureFixture[str]) -> None:
    ends = threading.Event()
    with socket.create_server(ADDRESS) as listener:
        server = threading.Thread(target=answer_once, args=(listener, ends))
        server.start()
        try:
            watch = ConsulWatch({"h1": ADDRESS[0]})
            watch.look()
            asked_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
            watch.look()
        finally:
            ends.set()
            server.join()
    taken, not_taken = map(json.loads, capsys.readouterr().out.splitlines())
    assert (taken["consul_takes_writes"], not_taken["consul_takes_writes"]) == (True, False)
    assert taken["at_ns"] <= asked_ns <= not_taken["at_ns"] < asked_ns + TIMEOUT_S * 1e9
