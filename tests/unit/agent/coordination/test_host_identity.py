import os
import socket

import pytest

from agent.coordination.host_identity import whereabouts
from tests.polling import PATIENCE_S


async def test_it_names_host_address_and_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.coordination.host_identity.LOOKUP_S", PATIENCE_S)
    at = f"process {os.getpid()})"
    assert await whereabouts(["no such name", "127.0.0.9"]) == f"{socket.gethostname()} (127.0.0.1, {at}"
    assert await whereabouts(["::1"]) == f"{socket.gethostname()} (::1, {at}"
    assert await whereabouts([]) == f"{socket.gethostname()} ({at}"
