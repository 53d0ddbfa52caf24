"""A fake DNS resolver that can fail, for tests of how leaders are probed. It starts by clearing the cached addresses."""

import socket

import pytest

from checks.network import LAST_KNOWN


class NameService:
    """Resolves every name to loopback, or fails to resolve any while `is_away` is set."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.is_away = False
        monkeypatch.setattr(LAST_KNOWN, "_lookup", self._look_up)
        monkeypatch.setattr(LAST_KNOWN, "_last_addresses", {})

    def _look_up(self, _: str) -> list[str]:
        if self.is_away:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return ["127.0.0.1"]
