from __future__ import annotations

import socket

import pytest

from agent.toolkit.names import addresses_of


async def test_names_and_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    assert await addresses_of("2001:DB8::1") == ["2001:db8::1"]
    assert set(await addresses_of("localhost")) <= {"127.0.0.1", "::1"}

    def fail(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    with pytest.raises(OSError, match=r"ns1\.example\.test \(Name or service not known"):
        await addresses_of("ns1.example.test")
