"""The client's host plays a cloud: it serves the fake of Hetzner's API, and routes the floating address to the server that has it.

The lab runs `python -m tests.lab.cloud HOST ADDRESS DELAY_S MEMBER_ADDRESS...` on that host.

Every assignment succeeds after the same delay, and packets follow it at once. At Hetzner, traffic has been reported to stop after an
accepted assignment (cbeneke/hcloud-fip-controller#36). tests/servers/hetzner.py has the differences of the API.
"""

import asyncio
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.lab.engines.base import ConfigTree
from tests.lab.network import ROOT, Host
from tests.servers.hetzner import TOKEN, Hetzner

PORT = 8053


def start_cloud(host: Host, directory: Path, address: str, delay_s: float, members: Mapping[str, str]) -> ConfigTree:
    """Start the cloud, and return the `cloud` section for quorate.yaml. `members` maps names to addresses."""
    token_file = directory / "cloud.token"
    token_file.touch(0o600)
    token_file.write_text(TOKEN)
    command = [sys.executable, "-m", "tests.lab.cloud", host.address, address.partition("/")[0], str(delay_s), *members.values()]
    host.start_unit("cloud", command, directory / "cloud.log", {"PYTHONPATH": str(ROOT)})
    servers: ConfigTree = {name: number for number, name in enumerate(members, 1)}
    return {"provider": "hetzner", "servers": servers, "token_file": str(token_file), "url": f"http://{host.address}:{PORT}/v1"}


class Cloud(Hetzner):
    """Each assignment takes effect after `delay_s`. The servers are numbered from 1."""

    def __init__(self, address: str, delay_s: float, members: Sequence[str]) -> None:
        super().__init__([address], range(1, len(members) + 1))
        self._address = address
        self._delay_s = delay_s
        self._members = members

    def on_action(self) -> None:
        asyncio.get_running_loop().call_later(self._delay_s, self._route)

    def _route(self) -> None:
        self.finish()
        member = self._members[self.floating_ips[1]["server"] - 1]
        command = ["ip", "route", "replace", self._address, "via", member]
        subprocess.run(command, check=True, timeout=60)


async def serve(host: str, address: str, delay_s: str, *members: str) -> None:
    async with Cloud(address, float(delay_s), members).serving(host, PORT):
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
