"""Real etcd clusters on loopback addresses."""

import json
import os
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import trustme

from tests.lab.servers.consul.consul import free_loopback_addresses
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S
from tests.servers.freezing import freeze
from tests.servers.one_process import wait_for_startup

ROOT_PASSWORD = "root-secret"
VERSIONS = ("etcd", pytest.param("etcd 3.5", marks=pytest.mark.extended), pytest.param("etcd 3.6", marks=pytest.mark.extended))
"""The names of the parts. The first is the distribution's version."""


@dataclass(frozen=True, slots=True)
class EtcdTls:
    """The servers' certificate, which `etcdctl` also uses as a client. Clients must present one from the same CA."""

    ca: Path
    cert: Path
    key: Path


def issue_certificates(directory: Path, addresses: Sequence[str]) -> EtcdTls:
    """Also write the client certificates named.pem, which has a common name, and unnamed.pem."""
    ca = trustme.CA()
    ca.cert_pem.write_to_path(directory / "ca.pem")
    ca.issue_cert(*addresses).private_key_and_cert_chain_pem.write_to_path(directory / "server.pem")
    ca.issue_cert("pg1.example.test", common_name="quorate").private_key_and_cert_chain_pem.write_to_path(directory / "named.pem")
    ca.issue_cert("pg1.example.test").private_key_and_cert_chain_pem.write_to_path(directory / "unnamed.pem")
    return EtcdTls(directory / "ca.pem", directory / "server.pem", directory / "server.pem")


class EtcdServer:
    """The process of one server. After a restart it continues with the data in its directory."""

    def __init__(self, binary: Path, directory: Path, address: str, addresses: Sequence[str], flags: Sequence[str], scheme: str) -> None:
        self.binary = binary
        self.address = address
        self.url = f"{scheme}://{address}:2379"
        self.data = directory / address
        self.log_file = directory / f"{address}.log"
        self.membership = (
            f"--name=etcd-{address}",
            f"--data-dir={self.data}",
            f"--initial-advertise-peer-urls=http://{address}:2380",
            "--initial-cluster=" + ",".join(f"etcd-{other}=http://{other}:2380" for other in addresses),
        )
        self.flags = flags
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        listen = (
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls=http://{self.address}:2380",
        )
        with self.log_file.open("ab") as log:
            command = (self.binary, *self.membership, *listen, "--bcrypt-cost=4", *self.flags)
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env={}, start_new_session=True)

    def wait_for_startup(self, is_ready: Callable[[], bool]) -> None:
        assert self._process is not None
        wait_for_startup(is_ready, self._process, self.log_file)

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((self.address, 2379)) == 0

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait(WAIT_LIMIT_S)

    def freeze(self) -> None:
        assert self._process is not None
        freeze(self._process.pid)


class EtcdCluster:
    """Running servers, and `etcdctl` as their administrator."""

    def __init__(self, servers: Sequence[EtcdServer], tls: EtcdTls | None) -> None:
        self.servers = servers
        self.urls = tuple(server.url for server in servers)
        self._options = [] if tls is None else [f"--cacert={tls.ca}", f"--cert={tls.cert}", f"--key={tls.key}"]
        self._has_root = False

    def etcdctl(self, *arguments: str, urls: Sequence[str] = (), stdin: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
        endpoints = f"--endpoints={','.join(urls or self.urls)}"
        command = ("etcdctl", endpoints, "--dial-timeout=10s", "--command-timeout=20s", *self._options, *arguments)
        result = subprocess.run(
            command, input=stdin, capture_output=True, text=True, env={"PATH": os.environ["PATH"]}, timeout=WAIT_LIMIT_S, check=False
        )
        assert result.returncode == 0 or not check, result.stderr
        return result

    def wait_until_ready(self) -> None:
        """Wait until every server answers a linearizable read."""
        for server in self.servers:  # first, because etcdctl waits long for a server that has exited, or for a quorum without it
            server.wait_for_startup(server.is_listening)
        for server in self.servers:
            server.wait_for_startup(lambda url=server.url: self.etcdctl("get", "ready", urls=[url], check=False).returncode == 0)

    def status(self, server: EtcdServer) -> dict:
        return json.loads(self.etcdctl("endpoint", "status", "-w", "json", urls=[server.url]).stdout)[0]["Status"]

    def kill(self) -> None:
        for server in self.servers:
            server.kill()

    def leader(self) -> EtcdServer:
        return next(server for server in self.servers if (status := self.status(server))["leader"] == status["header"]["member_id"])

    def _add_root(self) -> None:
        """Create the administrator, which must precede every other user.

        etcd 3.5.16 can look up a user in a discarded entry of its read buffer. If another user was written in the same batch, that
        entry is root before it had its role, and root is denied access just after the next change of a user.
        """
        if not self._has_root:
            self.etcdctl("user", "add", f"root:{ROOT_PASSWORD}")
            self.etcdctl("user", "grant-role", "root", "root")
            self._has_root = True

    def enable_authentication(self) -> None:
        self._add_root()
        self.etcdctl("auth", "enable")
        self._options.append(f"--user=root:{ROOT_PASSWORD}")

    def add_user(self, user: str, password: str, prefix: str, permission: str = "readwrite") -> None:
        """Create a user with only the privilege that docs/etcd.md grants."""
        self._add_root()
        self.etcdctl("role", "add", user)
        self.etcdctl("role", "grant-permission", user, "--prefix=true", permission, f"{prefix}/")
        self.etcdctl("user", "add", f"{user}:{password}")
        self.etcdctl("user", "grant-role", user, user)

    def compact(self) -> None:
        self.etcdctl("compact", "--physical", str(self.status(self.servers[0])["header"]["revision"]))

    def restore(self, snapshot: Path, *options: str) -> None:
        """Replace the data of every server with the snapshot, and start them again."""
        for server in self.servers:
            server.kill()
            server.data.rename(tempfile.mkdtemp(dir=server.data.parent))
            tool = utility if (utility := server.binary.with_name("etcdutl")).exists() else "etcdctl"
            command = (tool, "snapshot", "restore", snapshot, *server.membership, *options)
            subprocess.run(command, capture_output=True, check=True, timeout=WAIT_LIMIT_S)
        for server in self.servers:
            server.start()
        self.wait_until_ready()


@contextmanager
def etcd_cluster(
    part: str = "etcd", servers: int = 3, flags: Sequence[str] = (), tls: EtcdTls | None = None, addresses: Sequence[str] = ()
) -> Iterator[EtcdCluster]:
    """Run a cluster on `addresses`, or on free loopback addresses. At the end it is killed and its directory is removed."""
    binary = require_part(part)
    require_part("etcd")
    addresses = addresses or free_loopback_addresses(servers)
    if tls is not None:
        flags = (*flags, f"--trusted-ca-file={tls.ca}", f"--cert-file={tls.cert}", f"--key-file={tls.key}", "--client-cert-auth")
    if len(addresses) == 1:
        flags = (*flags, "--heartbeat-interval=10", "--election-timeout=100")  # a single server then starts at once
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="q-etcd-")))
        scheme = "http" if tls is None else "https"
        cluster = EtcdCluster([EtcdServer(binary, directory, address, addresses, flags, scheme) for address in addresses], tls)
        for server in cluster.servers:
            stack.callback(server.kill)
            server.start()
        cluster.wait_until_ready()
        yield cluster
