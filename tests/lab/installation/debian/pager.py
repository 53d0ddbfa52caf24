"""A further host that receives the notifications of the Debian hosts."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from tests.lab.installation.debian.hosts import HERE, DebianHosts

ADDRESS = "192.0.2.51"
URL = f"http://{ADDRESS}:9000/"


class Pager:
    def __init__(self, hosts: DebianHosts, directory: Path) -> None:
        self._hosts = hosts
        self._file = directory / "pages"
        self._file.touch()
        command = [sys.executable, str(HERE.parent / "containers/stack/webhook.py"), str(self._file), ADDRESS]
        hosts.network.add("pager", 51).start_unit("webhook", command, directory / "pager.log")

    def subscribe(self) -> None:
        """Add the channel to every agent, and verify that it works."""
        for name in self._hosts.running():
            self._hosts.run_on(name, f"echo 'notifications: {{team: {{webhook: {{url: \"{URL}\"}}}}}}' >> /etc/quorate/quorate.yaml")
            self._hosts.run_on(name, "systemctl reload quorate-agent && quorate notify test")
        assert self.notices()
        self._file.write_text("", encoding="utf-8")

    def notices(self) -> list[dict[str, Any]]:
        return [notice for line in self._file.read_text(encoding="utf-8").splitlines() for notice in json.loads(line)["notices"]]

    def pages(self) -> list[dict[str, Any]]:
        return [notice for notice in self.notices() if (notice["stage"], notice["level"]) == ("began", "bad")]
