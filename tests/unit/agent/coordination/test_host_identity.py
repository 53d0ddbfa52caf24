import os
import socket

import pytest

from agent.coordination.host_identity import describe_host
from tests.polling import WAIT_LIMIT_S


async def test_description_has_host_name_address_and_pid(monkeypatch: pytest.MonkeyPatch, loopback_address: str) -> None:
    monkeypatch.setattr("agent.coordination.host_identity.DNS_TIMEOUT_S", WAIT_LIMIT_S)
    suffix = f"process {os.getpid()})"
    assert await describe_host(["no such name", "127.0.0.9"]) == f"{socket.gethostname()} (127.0.0.1, {suffix}"
    assert await describe_host([loopback_address]) == f"{socket.gethostname()} ({loopback_address}, {suffix}"
    assert await describe_host([]) == f"{socket.gethostname()} ({suffix}"
