import os
import socket

import pytest

from agent.coordination.host_identity import describe_host
from tests.polling import PATIENCE_S


async def test_it_names_host_address_and_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.coordination.host_identity.DNS_TIMEOUT_S", PATIENCE_S)
    at = f"process {os.getpid()})"
    assert await describe_host(["no such name", "127.0.0.9"]) == f"{socket.gethostname()} (127.0.0.1, {at}"
    assert await describe_host(["::1"]) == f"{socket.gethostname()} (::1, {at}"
    assert await describe_host([]) == f"{socket.gethostname()} ({at}"
