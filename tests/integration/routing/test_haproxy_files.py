"""Runs the HAProxy configurations that quorate ships or generates: no writer reaches a standby, and DNS is not needed to keep the primary.

HAProxy is real. The members are substitutes whose database answers with its role, and whose standbys never finish a health check.
"""

import re
import socket
import socketserver
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from agent.setup.compose.group import Adoption
from agent.setup.compose.proxy import haproxy_configuration
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually
from tests.servers.kubernetes import manifests
from tests.servers.network_namespace import own_loopback
from tests.servers.one_process import OneProcess

pytestmark = [pytest.mark.slow, pytest.mark.extended]

ROOT = Path(__file__).parents[3]
ADDRESSES = ("192.0.2.11", "192.0.2.12", "192.0.2.13")
PRIMARY = ADDRESSES[1]
KUBERNETES = "config/kubernetes/haproxy.yaml"
SWARM = "config/examples/swarm-failover/haproxy.cfg"
ADOPTION = Adoption("db", "postgres", 5432, 999, 999, "/pg", "/pg", "", "192.0.2", has_sidecars=False)
FILES = {
    "config/compose/haproxy.cfg": (ROOT / "config/compose/haproxy.cfg").read_text(),
    "config/examples/proxies/haproxy.cfg": (ROOT / "config/examples/proxies/haproxy.cfg").read_text(),
    KUBERNETES: manifests("haproxy.yaml")[0]["data"]["haproxy.cfg"],
    SWARM: re.sub(r"pg-host(\d):", lambda host: f"pg-{int(host[1]) - 1}:", (ROOT / SWARM).read_text()),
    "agent/setup/compose/proxy.py": haproxy_configuration(ADOPTION),
}
DEFAULT_HOLD_S = 30
"""For this long, HAProxy keeps an address by default after DNS has stopped confirming it."""


class Member(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        address, port = self.request.getsockname()
        with suppress(OSError):
            while self.request.recv(1000):
                if port == 5432:
                    self.request.sendall(b"primary" if address == PRIMARY else b"standby")
                elif address == PRIMARY:
                    self.request.sendall(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")


class NameServer(socketserver.UDPServer):
    """Answers for the pods in `addresses`. With `failure`, it returns that error code instead, or nothing if that is "silence"."""

    def __init__(self, address: str) -> None:
        super().__init__((address, 53), socketserver.BaseRequestHandler)
        self.addresses = {f"pg-{number}": address for number, address in enumerate(ADDRESSES)}
        self.failure = ""
        self.answers: Counter[str] = Counter()

    def finish_request(self, request, client_address) -> None:
        response = dns.message.make_response(dns.message.from_wire(request[0]))
        (question,) = response.question
        pod = question.name.labels[0].decode()
        if self.failure == "silence":
            return
        if self.failure or pod not in self.addresses:
            response.set_rcode(dns.rcode.from_text(self.failure or "NXDOMAIN"))
        elif question.rdtype == dns.rdatatype.A:
            response.answer.append(dns.rrset.from_text(question.name, 5, "IN", "A", self.addresses[pod]))
            self.answers[pod] += 1
        request[1].sendto(response.to_wire(), client_address)


@contextmanager
def serving(server: socketserver.BaseServer) -> Iterator[None]:
    server.daemon_threads = True
    with server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


class Proxy:
    """An HAProxy with this configuration, and its own name server. Both listen on `address`."""

    def __init__(self, stack: ExitStack, text: str, address: str, missing: str = "") -> None:
        self.names = NameServer(address)
        self.names.addresses.pop(missing, None)
        stack.enter_context(serving(self.names))
        self._endpoint = (address, int(re.findall(r"bind :(\d+)", text)[0]))
        process = stack.enter_context(OneProcess("haproxy"))
        text = re.sub(r"bind /\S+", f"bind {process.directory}/socket", text.replace("bind :", f"bind {address}:"))
        (process.directory / "haproxy.cfg").write_text(text)
        (process.directory / "resolv.conf").write_text(f"nameserver {address}\n")
        script = 'mount --bind "$1/resolv.conf" /etc/resolv.conf; NET=192.0.2 NAMESPACE=default exec "$0" -db -f "$1/haproxy.cfg"'
        process.run("unshare", "--mount", "sh", "-ec", script, require_part("HAProxy"), process.directory)

    def connect(self) -> socket.socket | None:
        with suppress(ConnectionError):
            return socket.create_connection(self._endpoint, WAIT_LIMIT_S)
        return None

    def roles(self, clients: int = 6) -> set[str]:
        """Return what these clients reach, when they connect at the same time."""
        with ExitStack() as stack:
            connections = [stack.enter_context(eventually(self.connect)) for _ in range(clients)]
            return {role(connection) for connection in connections}

    def wait_for_primary(self) -> None:
        """Wait until HAProxy has been running for longer than the first checks take, and sends clients to the primary."""
        eventually(lambda: self.names.answers["pg-1"] > 5 and self.roles() == {"primary"})


def role(connection: socket.socket) -> str:
    with suppress(ConnectionError):
        connection.sendall(b"?")
        return connection.recv(100).decode() or "nothing"
    return "nothing"


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """A network namespace with the members."""
    with own_loopback(*ADDRESSES), ExitStack() as stack:
        for address in ADDRESSES:
            for port in (5432, 8480):
                stack.enter_context(serving(socketserver.ThreadingTCPServer((address, port), Member)))
        yield stack


def test_these_are_all_the_configurations_and_only_two_use_dns() -> None:
    def files_with(pattern: str) -> set[str]:
        command = ["grep", "-rlIE", pattern, "agent", "actions", "alerts", "config", "docs", "README.md"]
        return set(subprocess.run(command, check=True, cwd=ROOT, capture_output=True, text=True, timeout=240).stdout.split())

    assert files_with(r"option httpchk") == set(FILES)
    assert files_with(r"^\s*resolvers \w+$") == {KUBERNETES, SWARM}


@pytest.mark.parametrize("file", FILES)
def test_the_first_clients_of_a_new_proxy_reach_no_standby(stack: ExitStack, file: str) -> None:
    proxy = Proxy(stack, FILES[file], "127.0.0.2")

    def reaches_the_primary() -> bool:
        roles = proxy.roles()
        assert "standby" not in roles
        return roles == {"primary"}

    eventually(reaches_the_primary)


@pytest.mark.parametrize("file", [KUBERNETES, SWARM])
def test_clients_keep_the_primary_while_names_fail_and_when_a_standby_returns(stack: ExitStack, file: str) -> None:
    """Each case has its own proxy, so that they share the wait."""
    failures = ("silence", "SERVFAIL", "REFUSED", "NXDOMAIN")
    cases = (*failures, "pod is lost", "pod was never there")
    missing = {"pod was never there": "pg-0"}
    proxies = {case: Proxy(stack, FILES[file], f"127.0.0.{2 + number}", missing.get(case, "")) for number, case in enumerate(cases)}
    for proxy in proxies.values():
        proxy.wait_for_primary()
    sessions = {case: stack.enter_context(eventually(proxy.connect)) for case, proxy in proxies.items()}
    seen: dict[str, set[str]] = {case: set() for case in cases}

    def sample() -> bool:
        for case, proxy in proxies.items():
            seen[case] |= {role(sessions[case]), *proxy.roles(3)}
        return True

    for failure in failures:
        proxies[failure].names.failure = failure
    del proxies["pod is lost"].names.addresses["pg-0"]
    end_s = time.monotonic() + DEFAULT_HOLD_S + 8
    eventually(lambda: sample() and time.monotonic() > end_s)
    for proxy in proxies.values():
        proxy.names.failure = ""
        proxy.names.answers.clear()
        proxy.names.addresses["pg-0"] = ADDRESSES[0]
    eventually(lambda: sample() and all(proxy.names.answers["pg-0"] > 2 for proxy in proxies.values()))
    assert seen == {case: {"primary"} for case in cases}
