"""etcd in the lab, with the settings and the user of docs/etcd.md. It compacts every minute, so that a longer run includes that."""

import base64
import json
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar
from urllib.parse import urlsplit

from tests.lab.coordinators.base import Coordinator, Send

if TYPE_CHECKING:
    from tests.lab.coordinators.server import Server

PEER_PORT = 2380
REPLACEMENT_PEER_PORT = 2390
ROOT_PASSWORD = "lab-root-password"


class Etcd(Coordinator):
    name = "etcd"
    port = 2379
    election_message = "became leader at term"
    credentials: ClassVar = {"user": "quorate", "password": "lab-etcd-password"}

    def configuration(self, server: Server) -> dict[str, object]:
        return {
            **_membership(server),
            "listen-peer-urls": _peer_url(server, server.host.address),
            "listen-client-urls": server.url,
            "advertise-client-urls": server.url,
            "pre-vote": True,
            "enable-grpc-gateway": True,
            "auto-compaction-mode": "periodic",
            "auto-compaction-retention": "1m",
        }

    def arguments(self, file: Path) -> list[str]:
        return [f"--config-file={file}"]

    def user_setup(self, server: Server) -> list[str]:
        return [str(Path(__file__).with_name("etcd-users")), server.url, self.credentials["password"], ROOT_PASSWORD]

    def log_in(self, send: Send, refusal: bytes) -> str:
        needs_token = any(text in refusal for text in (b"user name is empty", b"invalid auth token", b"is old"))
        return str(_call(send, "auth/authenticate", name="root", password=ROOT_PASSWORD)["token"]) if needs_token else ""

    def save_snapshot(self, server: Server, file: Path) -> None:
        server.run("etcdctl", f"--endpoints={server.url}", f"--user=root:{ROOT_PASSWORD}", "snapshot", "save", file)

    def restore_snapshot(self, servers: Sequence[Server], file: Path) -> None:
        """etcd is restored offline. The revision goes back, which is the harder case for a client."""
        for server in servers:
            server.wipe()
        for server in servers:
            etcdutl = server.program.with_name("etcdutl")
            options = (f"--{key}={value}" for key, value in _membership(server).items())
            server.run(etcdutl if etcdutl.exists() else "etcdctl", "snapshot", "restore", file, *options)
            server.start()

    def read(self, send: Send, key: str) -> tuple[bytes, int]:
        (entry,) = _call(send, "kv/range", key=_encoded(key.encode()), serializable=True)["kvs"]
        return base64.b64decode(entry["value"]), int(entry["mod_revision"])

    def write(self, send: Send, key: str, value: bytes) -> None:
        _call(send, "kv/put", key=_encoded(key.encode()), value=_encoded(value))

    def leader(self, send: Send) -> str:
        urls = {member["ID"]: member["peerURLs"][0] for member in _call(send, "cluster/member/list")["members"]}
        return urlsplit(urls.get(_call(send, "maintenance/status").get("leader"), "")).hostname or ""

    def transfer_leadership(self, send: Send, name: str) -> None:
        ids = {member.get("name"): member["ID"] for member in _call(send, "cluster/member/list")["members"]}
        _call(send, "maintenance/transfer-leadership", targetID=ids[name])


def _membership(server: Server) -> dict[str, str]:
    """Return the settings that a server and a restore of its data have in common."""
    return {
        "name": server.host.name,
        "data-dir": str(server.data_dir),
        "initial-advertise-peer-urls": _peer_url(server, server.host.address),
        "initial-cluster": ",".join(f"{name}={_peer_url(server, address)}" for name, address in server.cluster.items()),
    }


def _peer_url(server: Server, address: str) -> str:
    return f"http://{address}:{REPLACEMENT_PEER_PORT if server.is_replacement else PEER_PORT}"


def _call(send: Send, path: str, **request: object) -> dict[str, Any]:
    response: dict[str, Any] = json.loads(send("POST", f"/v3/{path}", json.dumps(request).encode()))
    return response


def _encoded(value: bytes) -> str:
    return base64.b64encode(value).decode()
