"""Real Consul servers and clusters for tests, on loopback addresses or inside network namespaces.

A `ServerPlan` describes a server, and a `ConsulServer` is its process. `prefix` is the command through which it is started and queried,
such as `("ip", "netns", "exec", "h1")`. All its ports are bound to `address`, so two servers can use the same port numbers. The Raft log is
in `directory`, so a server that restarts there keeps its identity. Each process is a child of the test, and is ended by `stop` (SIGTERM) or
`kill`.

The program is Consul 1.19.2, built from go.mod with a newer Go than the release, and with the published api and sdk modules in place of the
copies in Consul's tree (hashicorp/consul, go.mod). Some settings are kinder than Consul's defaults (agent/config/default.go):
`raft_multiplier` is 1, not 5, a failed join is repeated after 200 ms, not 30 s, a leaving server does not drain for 5 s, and `quick_gossip`
detects a failure sooner. Every agent is a server, so no request passes through a client agent.
"""

import json
import os
import secrets
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from tests.servers.freezing import freeze

POLL_S = 0.02
REQUEST_TIMEOUT_S = 2.0
STOP_TIMEOUT_S = 10.0
LEADER_TIMEOUT_S = 20.0

_REQUEST_SCRIPT = """
import sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
body = sys.argv[4].encode() or None
request = urllib.request.Request(sys.argv[1], headers={"X-Consul-Token": sys.argv[2]}, method=sys.argv[3], data=body)
sys.stdout.buffer.write(opener.open(request, timeout=float(sys.argv[5])).read())
"""
"""Sends one HTTP request from inside a namespace."""


class ConsulNotReady(Exception):
    """Consul did not become ready in time. The message contains the end of its log."""


@dataclass(frozen=True, slots=True)
class Acl:
    """Enables ACLs. Everything is denied without a token, and the management token is allowed everything."""

    management_token: str = field(default_factory=lambda: str(uuid.uuid4()))


@dataclass(frozen=True, slots=True)
class Tls:
    """Enables HTTPS on `port`, in addition to plain HTTP on the same address."""

    ca_file: Path
    cert: Path
    key: Path
    port: int = 8501
    requires_client_cert: bool = False


@dataclass(frozen=True, slots=True)
class ServerPlan:
    """The settings of one server.

    `join` has the addresses of the other servers, and may include its own. With `leave_on_stop`, SIGTERM makes it leave the cluster
    permanently.
    """

    name: str
    directory: Path
    binary: Path
    address: str = "127.0.0.1"
    join: tuple[str, ...] = ()
    servers: int = 1
    raft_multiplier: int = 1
    http_port: int = 8500
    dns_port: int = -1
    """-1 disables DNS."""
    acl: Acl | None = None
    tls: Tls | None = None
    prefix: tuple[str, ...] = ()
    leave_on_stop: bool = False
    quick_gossip: bool = True
    removes_dead_servers: bool = True
    """Whether Consul removes a dead server, and all sessions of its host, after about 10 s. This is Consul's default."""

    @property
    def url(self) -> str:
        return f"http://{_url_host(self.address)}:{self.http_port}"

    def configuration(self) -> dict[str, object]:
        """Return a minimal configuration without gRPC, WAN or service mesh. With `quick_gossip`, a failure is detected within a second."""
        base: dict[str, object] = {
            "node_name": self.name,
            "data_dir": str(self.directory / "data"),
            "server": True,
            "bootstrap_expect": self.servers,
            "bind_addr": self.address,
            "advertise_addr": self.address,
            "client_addr": self.address,
            "retry_join": [_url_host(address) for address in self.join],
            "retry_interval": "200ms",
            "ports": {
                "http": self.http_port,
                "https": -1 if self.tls is None else self.tls.port,
                "dns": self.dns_port,
                "grpc": -1,
                "grpc_tls": -1,
                "serf_wan": -1,
            },
            "performance": {"raft_multiplier": self.raft_multiplier, "leave_drain_time": "0s"},
            "leave_on_terminate": self.leave_on_stop,
            "skip_leave_on_interrupt": True,
            "disable_update_check": True,
            "disable_keyring_file": True,
            "connect": {"enabled": False},
            "peering": {"enabled": False},
            "log_level": "info",
        }
        if not self.removes_dead_servers:
            base["autopilot"] = {"cleanup_dead_servers": False}
        if self.quick_gossip:
            base["gossip_lan"] = {"gossip_interval": "50ms", "probe_interval": "200ms", "probe_timeout": "100ms", "suspicion_mult": 2}
        if self.acl is not None:
            base["acl"] = {
                "enabled": True,
                "default_policy": "deny",
                "tokens": {"initial_management": self.acl.management_token, "agent": self.acl.management_token},
            }
        if self.tls is not None:
            https = {
                "ca_file": str(self.tls.ca_file),
                "cert_file": str(self.tls.cert),
                "key_file": str(self.tls.key),
                "verify_incoming": self.tls.requires_client_cert,
            }
            base["tls"] = {"https": https}
        return base


class ConsulServer:
    """The process of one server. After a restart it continues with the data in its directory."""

    def __init__(self, plan: ServerPlan) -> None:
        self.plan = plan
        self._process: subprocess.Popen[bytes] | None = None
        self._should_run = False

    @property
    def has_failed(self) -> bool:
        """Whether it has exited with an error, without being asked to stop."""
        return self._should_run and (self._process.poll() or 0) > 0

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """The pid of the started process. With a command `prefix`, this is Consul's pid only if the prefix replaces itself by exec."""
        assert self._process is not None, "never started"
        return self._process.pid

    @property
    def log(self) -> Path:
        return self.plan.directory / "consul.log"

    def start(self) -> None:
        """Start the process without waiting for it; see `ConsulCluster.wait_leader`."""
        assert not self.running, f"{self.plan.name} runs"
        self.plan.directory.mkdir(parents=True, exist_ok=True)
        file = self.plan.directory / "consul.json"
        file.write_text(json.dumps(self.plan.configuration()))
        command = (*self.plan.prefix, str(self.plan.binary), "agent", f"-config-file={file}")
        environment = {"PATH": os.environ.get("PATH", ""), "HOME": str(self.plan.directory), "GOMAXPROCS": "2"}
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True, env=environment
            )
        self._should_run = True

    def stop(self) -> None:
        """Stop the server with SIGTERM, and kill it if that takes too long."""
        self._should_run = False
        if self._process is None:
            return
        with suppress(ProcessLookupError):
            self._process.terminate()
        try:
            self._process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self.kill()

    def kill(self) -> None:
        """Kill the server and wait until it has exited."""
        if self._process is None:
            return
        with suppress(ProcessLookupError):
            self._process.kill()
        self._process.wait(STOP_TIMEOUT_S)

    def freeze(self) -> None:
        """Freeze the process. The kernel still accepts connections, but there is no response."""
        freeze(self.pid)

    def thaw(self) -> None:
        """Resume the frozen process."""
        os.kill(self.pid, signal.SIGCONT)

    def request(self, path: str, method: str = "GET", body: str = "", timeout_s: float = REQUEST_TIMEOUT_S) -> bytes:
        """Send one HTTP request and return the response body. Raise OSError if there is no response, or an error status."""
        token = "" if self.plan.acl is None else self.plan.acl.management_token
        if self.plan.prefix:
            arguments = (f"{self.plan.url}{path}", token, method, body, str(timeout_s))
            command = (*self.plan.prefix, sys.executable, "-S", "-c", _REQUEST_SCRIPT, *arguments)
            result = subprocess.run(command, capture_output=True, check=False, timeout=timeout_s + 5)
            if result.returncode != 0:
                raise OSError(f"{self.plan.name} {path}: {result.stderr.decode(errors='replace').strip().splitlines()[-1:]}")
            return result.stdout
        request = urllib.request.Request(  # noqa: S310 - http, and our own server
            f"{self.plan.url}{path}", headers={"X-Consul-Token": token}, method=method, data=body.encode() or None
        )
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(request, timeout=timeout_s) as response:
                return bytes(response.read())
        except urllib.error.HTTPError as error:
            with error:
                raise OSError(f"{self.plan.name} {path}: {error.code} {error.read()[:300].decode(errors='replace')}") from error

    def log_tail(self, lines: int = 15) -> str:
        """Return the last lines of the log, for an error message."""
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:]) if self.log.exists() else "no log"


@dataclass
class ConsulCluster:
    """Servers that elect one leader among them."""

    servers: Sequence[ConsulServer]

    @property
    def urls(self) -> tuple[str, ...]:
        return tuple(server.plan.url for server in self.servers)

    @property
    def acl(self) -> Acl | None:
        return self.servers[0].plan.acl

    def start(self) -> None:
        """Start every server that is not running."""
        for server in self.servers:
            if not server.running:
                server.start()

    def stop(self) -> None:
        """Stop all servers cleanly at the same time."""
        for server in self.servers:
            if server.running:
                os.kill(server.pid, signal.SIGTERM)
        for server in self.servers:
            server.stop()

    def kill(self) -> None:
        """Kill all servers."""
        for server in self.servers:
            server.kill()

    def leader(self) -> ConsulServer | None:
        """Return the server that a majority of all servers reports as leader, or None."""
        reported_leaders = [address for server in self.servers if server.running and (address := _leader_reported_by(server))]
        for server in self.servers:
            if reported_leaders.count(f"{_url_host(server.plan.address)}:8300") * 2 > len(self.servers):
                return server
        return None

    def wait_leader(self, timeout_s: float = LEADER_TIMEOUT_S, among: Sequence[ConsulServer] | None = None) -> ConsulServer:
        """Wait for a leader (one of `among`, if given) that accepts writes, and return it.

        Also wait until every running server is in the catalogue, because a session can only be created on a registered node.
        """
        deadline_s = time.monotonic() + timeout_s
        while time.monotonic() < deadline_s:
            if failed := next((server for server in self.servers if server.has_failed), None):
                raise ConsulNotReady(f"{failed.plan.name} has exited\n{failed.log_tail()}")
            leader = self.leader()
            if leader is not None and (among is None or leader in among) and _accepts_writes(leader) and self._are_registered(leader):
                return leader
            time.sleep(POLL_S)
        log_tails = "\n".join(f"--- {server.plan.name}\n{server.log_tail()}" for server in self.servers)
        raise ConsulNotReady(f"no leader within {timeout_s:g} s\n{log_tails}")

    def _are_registered(self, leader: ConsulServer) -> bool:
        """Return whether every running server is in the catalogue. A new leader registers them shortly after its first write."""
        try:
            nodes = json.loads(leader.request("/v1/catalog/nodes?consistent", timeout_s=1.0))
        except OSError:
            return False
        return {server.plan.name for server in self.servers if server.running} <= {node["Node"] for node in nodes}

    def make_leader(self, target: ConsulServer, timeout_s: float = LEADER_TIMEOUT_S) -> None:
        """Transfer the leadership to this server."""
        deadline_s = time.monotonic() + timeout_s
        while (leader := self.wait_leader(timeout_s)) is not target:
            with suppress(OSError, StopIteration):
                server_id = next(p["ID"] for p in self._raft_peers(leader) if p["Node"] == target.plan.name)
                leader.request(f"/v1/operator/raft/transfer-leader?id={server_id}", "POST", timeout_s=5.0)
            if time.monotonic() > deadline_s:
                raise ConsulNotReady(f"{target.plan.name} did not become leader within {timeout_s:g} s")

    @staticmethod
    def _raft_peers(leader: ConsulServer) -> list[dict[str, str]]:
        peers: list[dict[str, str]] = json.loads(leader.request("/v1/operator/raft/configuration"))["Servers"]
        return peers

    def create_token(self, rules: str, description: str = "quorate's tests") -> str:
        """Create a token with exactly these ACL rules."""
        server = self.wait_leader()
        name = f"policy-{secrets.token_hex(4)}"
        server.request("/v1/acl/policy", "PUT", json.dumps({"Name": name, "Rules": rules}))
        token = json.loads(server.request("/v1/acl/token", "PUT", json.dumps({"Description": description, "Policies": [{"Name": name}]})))
        return str(token["SecretID"])


def cluster_plans(
    names: Sequence[str], addresses: Sequence[str], directory: Path, binary: Path, acl: Acl | None = None, tls: Tls | None = None
) -> tuple[ServerPlan, ...]:
    """Return the plans of servers that join each other."""
    return tuple(
        ServerPlan(name, directory / name, binary, address, tuple(addresses), len(names), acl=acl, tls=tls)
        for name, address in zip(names, addresses, strict=True)
    )


@contextmanager
def loopback_cluster(
    binary: Path,
    servers: int = 3,
    acl: Acl | None = None,
    tls: Tls | None = None,
    addresses: Sequence[str] = (),
    raft_multiplier: int = 1,
) -> Iterator[ConsulCluster]:
    """Run a cluster on `addresses`, or on free loopback addresses. At the end it is killed and its directory is removed.

    On a busy machine a `raft_multiplier` of 1 causes spurious elections. A higher value adds a second to the startup.
    """
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="q-consul-")))
        addresses = addresses or free_loopback_addresses(servers)
        names = [f"consul{number}" for number in range(1, servers + 1)]
        plans = cluster_plans(names, addresses, directory, binary, acl, tls)
        cluster = ConsulCluster([ConsulServer(replace(plan, raft_multiplier=raft_multiplier)) for plan in plans])
        stack.callback(cluster.kill)
        cluster.start()
        cluster.wait_leader()
        yield cluster


def free_loopback_addresses(count: int) -> tuple[str, ...]:
    """Return loopback addresses on which Consul's ports are free, so that concurrent clusters do not conflict."""
    while True:
        block = f"127.{1 + secrets.randbelow(250)}.{secrets.randbelow(250)}"
        addresses = tuple(f"{block}.{last}" for last in range(1, count + 1))
        if all(_is_free(address, port) for address in addresses for port in (8300, 8301, 8500, 8501)):
            return addresses


def _is_free(address: str, port: int) -> bool:
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((address, port))
        except OSError:
            return False
        return True


def _leader_reported_by(server: ConsulServer) -> str | None:
    try:
        return str(json.loads(server.request("/v1/status/leader", timeout_s=1.0)))
    except OSError, ValueError:
        return None


def _accepts_writes(leader: ConsulServer) -> bool:
    write = [{"KV": {"Verb": "set", "Key": "_ready", "Value": "MQ=="}}]
    try:
        leader.request("/v1/txn", "PUT", json.dumps(write), timeout_s=1.0)
    except OSError:
        return False
    return True


def _url_host(address: str) -> str:
    return f"[{address}]" if ":" in address else address
