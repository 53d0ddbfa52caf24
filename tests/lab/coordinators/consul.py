"""Consul in the lab, with the settings that docs/install.md recommends."""

import base64
import json
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from tests.lab.coordinators.base import Coordinator, Send
from tests.lab.servers.consul.consul import ServerPlan

if TYPE_CHECKING:
    from tests.lab.coordinators.server import Server

REPLACEMENT_GOSSIP_KEY = base64.b64encode(bytes(range(32))).decode()
REPLACEMENT_RAFT_PORT = 8310


class Consul(Coordinator):
    name = "consul"
    port = 8500
    election_message = "entering leader state"

    def configuration(self, server: Server) -> dict[str, object]:
        plan = ServerPlan(
            server.host.name,
            server.directory,
            server.program,
            server.host.address,
            join=tuple(server.cluster.values()),
            servers=len(server.cluster),
            dns_port=server.dns_port or -1,
            quick_gossip=server.starts_quickly,
            removes_dead_servers=False,
        )
        configuration = plan.configuration()
        if server.is_replacement:
            ports = configuration["ports"]
            assert isinstance(ports, dict)
            configuration |= {"encrypt": REPLACEMENT_GOSSIP_KEY, "ports": ports | {"server": REPLACEMENT_RAFT_PORT}}
        return configuration

    def arguments(self, file: Path) -> list[str]:
        return ["agent", f"-config-file={file}"]

    def save_snapshot(self, server: Server, file: Path) -> None:
        server.run(server.program, "snapshot", "save", f"-http-addr={server.url}", file)

    def restore_snapshot(self, servers: Sequence[Server], file: Path) -> None:
        servers[0].run(servers[0].program, "snapshot", "restore", f"-http-addr={servers[0].url}", file)

    def read(self, send: Send, key: str) -> tuple[bytes, int]:
        (entry,) = json.loads(send("GET", f"/v1/kv/{key}?stale", b""))
        return base64.b64decode(entry["Value"]), entry["ModifyIndex"]

    def write(self, send: Send, key: str, value: bytes) -> None:
        send("PUT", f"/v1/kv/{key}", value)

    def leader(self, send: Send) -> str:
        return str(json.loads(send("GET", "/v1/status/leader", b""))).rpartition(":")[0]

    def transfer_leadership(self, send: Send, name: str) -> None:
        ids = {server["Node"]: server["ID"] for server in json.loads(send("GET", "/v1/operator/raft/configuration", b""))["Servers"]}
        send("POST", f"/v1/operator/raft/transfer-leader?id={ids[name]}", b"")
