"""The observer dates an outage of the coordinator correctly, tested against a server that stops responding."""

import json
import socket
import threading
import time

import pytest

from tests.lab.coordinators import COORDINATORS
from tests.lab.measurement.observer import TIMEOUT_S, CoordinatorWatch

pytestmark = pytest.mark.extended

ADDRESS = ("127.77.0.1", 8500)
OK_RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue"


def respond_once(listener: socket.socket, finished: threading.Event) -> None:
    connection, _ = listener.accept()
    with connection:
        connection.recv(4096)
        connection.sendall(OK_RESPONSE)
        finished.wait(30)


def test_coordinator_outage_starts_when_the_first_failed_write_was_sent(capsys: pytest.CaptureFixture[str]) -> None:
    finished = threading.Event()
    with socket.create_server(ADDRESS) as listener:
        server = threading.Thread(target=respond_once, args=(listener, finished))
        server.start()
        try:
            watch = CoordinatorWatch(COORDINATORS["consul"], {"h1": ADDRESS[0]})
            watch.poll()
            sent_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
            watch.poll()
        finally:
            finished.set()
            server.join()
    accepted, refused = map(json.loads, capsys.readouterr().out.splitlines())
    assert (accepted["coordinator_takes_writes"], refused["coordinator_takes_writes"]) == (True, False)
    assert accepted["at_ns"] <= sent_ns <= refused["at_ns"] < sent_ns + TIMEOUT_S * 1e9
