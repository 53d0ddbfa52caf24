"""Tests of a VIP shared by two hosts: which host gets a client's packets, and when. The hosts are isolated network namespaces."""

import signal
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from subprocess import PIPE, Popen

import pytest

from tests.features import require_hosts
from tests.lab.network import ROOT, Host, Network
from tests.polling import eventually

pytestmark = pytest.mark.slow

PROGRAM = Path(__file__).parents[1] / "agents" / "vip_helper.py"
IPV4_VIP = "192.0.2.100/24"
IPV6_VIP = "2001:db8::64/64"
BOTH_FAMILIES = pytest.mark.parametrize("vip", [IPV4_VIP, IPV6_VIP], ids=["ipv4", "ipv6"])
CONNECT_SCRIPT = """
import socket, sys
try:
    socket.create_connection((sys.argv[1], 9), timeout=0.8)
except ConnectionRefusedError:
    print("refused")
except OSError as error:
    print(error)
"""


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    require_hosts()
    with Network() as lab_network:
        yield lab_network


class VipProcess:
    """A helper process on a host that applies commands to one VIP. It reads one command per line and prints one reply."""

    def __init__(self, host: Host, vip: str) -> None:
        self.host = host
        command = [sys.executable, str(PROGRAM), vip]
        self.process: Popen[str] = host.popen(command, stdin=PIPE, stdout=PIPE, text=True, cwd=ROOT)
        self.vip = vip

    def do(self, command: str) -> str:
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdin.write(command + "\n")
        self.process.stdin.flush()
        return self.process.stdout.readline().strip()

    def has_vip(self) -> bool:
        return self.vip.partition("/")[0] + "/" in self.host.run(["ip", "-o", "addr", "show"]).stdout

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()


@pytest.fixture(scope="module")
def hosts(network: Network) -> tuple[Host, Host, Host]:
    return network.add("h1", 11), network.add("h2", 12), network.add("client", 13)


@pytest.fixture(scope="module")
def vip_processes(hosts: tuple[Host, Host, Host]) -> Iterator[dict[str, tuple[VipProcess, VipProcess]]]:
    processes = {vip: (VipProcess(hosts[0], vip), VipProcess(hosts[1], vip)) for vip in (IPV4_VIP, IPV6_VIP)}
    try:
        for process in (item for pair in processes.values() for item in pair):
            assert process.do("probe") == "nobody"  # once, so that everything is imported and the links are up
        yield processes
    finally:
        for process in (item for pair in processes.values() for item in pair):
            process.close()


@pytest.fixture
def testbed(
    hosts: tuple[Host, Host, Host], vip_processes: dict[str, tuple[VipProcess, VipProcess]], vip: str
) -> Iterator[tuple[VipProcess, VipProcess, Host]]:
    """Provide the helper processes of both hosts and the client. No host has the VIP before or after the test."""
    host1, host2 = vip_processes[vip]
    yield host1, host2, hosts[2]
    for process in (host1, host2):
        process.process.send_signal(signal.SIGCONT)
        assert process.do("drop") == "done"
    hosts[2].run(["ip", "neigh", "flush", "all"])


def is_reached(client: Host, vip: str) -> bool:
    """Return whether the client reaches the VIP on its first SYN. It connects to a closed port, so a refusal means success."""
    return client.run([sys.executable, "-I", "-S", "-c", CONNECT_SCRIPT, vip.partition("/")[0]]).stdout.strip() == "refused"


def mac_behind(client: Host, vip: str) -> str:
    """Return the MAC address that the client has cached for the VIP after sending one packet."""
    assert is_reached(client, vip)
    fields = client.run(["ip", "neigh", "show", vip.partition("/")[0]]).stdout.split()
    return fields[fields.index("lladdr") + 1]


@BOTH_FAMILIES
@pytest.mark.smoke
def test_clients_next_packet_goes_to_the_new_host(testbed: tuple[VipProcess, VipProcess, Host], vip: str) -> None:
    host1, host2, client = testbed
    assert host1.do("raise 5") == "done"
    first = mac_behind(client, vip)
    assert host1.do("drop") == "done"
    assert host2.do("raise 5") == "done"
    assert mac_behind(client, vip) != first


@BOTH_FAMILIES
@pytest.mark.smoke
def test_client_cannot_reach_the_moved_vip_until_it_is_announced(testbed: tuple[VipProcess, VipProcess, Host], vip: str) -> None:
    """The control case for the test above: without an announcement, the client keeps sending to the old host."""
    host1, host2, client = testbed
    assert host1.do("raise 5") == "done"
    assert is_reached(client, vip)
    assert host1.do("drop") == "done"
    host2.host.run(["ip", "addr", "add", vip, "dev", _interface(host2.host), *(["nodad"] if vip == IPV6_VIP else [])])
    assert not is_reached(client, vip)
    assert host2.do("announce") == "done"
    assert is_reached(client, vip)


@pytest.mark.extended
@BOTH_FAMILIES
def test_vip_expires_when_it_is_not_renewed(testbed: tuple[VipProcess, VipProcess, Host], vip: str) -> None:
    host1, _, client = testbed
    started_s = time.monotonic()
    assert host1.do("raise 4.2") == "done"
    host1.process.send_signal(signal.SIGSTOP)
    assert is_reached(client, vip)
    eventually(lambda: not host1.has_vip(), 5, "the kernel removes the VIP")
    assert time.monotonic() - started_s >= 4.2
    assert not is_reached(client, vip)


@BOTH_FAMILIES
@pytest.mark.smoke
@pytest.mark.extended
def test_renewal_keeps_the_vip_but_does_not_restore_an_expired_one(testbed: tuple[VipProcess, VipProcess, Host], vip: str) -> None:
    host1, _, _ = testbed
    assert host1.do("raise 3") == "done"
    end = time.monotonic() + 5
    while time.monotonic() < end:
        assert host1.do("renew 3") == "renewed"
    assert host1.has_vip()
    eventually(lambda: not host1.has_vip(), 5)
    assert host1.do("renew 1") == "gone"
    assert not host1.has_vip()
    assert host1.do("raise forever") == "done"
    assert "forever" in host1.host.run(["ip", "addr", "show", "to", vip.partition("/")[0]]).stdout


@BOTH_FAMILIES
@pytest.mark.smoke
def test_vip_in_use_on_another_host_is_not_assigned(testbed: tuple[VipProcess, VipProcess, Host], vip: str) -> None:
    host1, host2, _ = testbed
    assert host1.do("raise 10") == "done"
    fields = host1.host.run(["ip", "link", "show", _interface(host1.host)]).stdout.split()
    mac = fields[fields.index("link/ether") + 1]
    assert host2.do("raise 10") == f"{vip.partition('/')[0]} answers elsewhere, from {mac}: it is not raised while that is so"
    assert not host2.has_vip()
    assert host2.do("probe") == mac
    assert host1.do("probe") == "nobody"  # the host's own VIP is not a conflict
    assert host1.do("drop") == "done"
    assert host2.do("raise 10") == "done"


@BOTH_FAMILIES
@pytest.mark.smoke
def test_vip_is_never_a_source_address_and_leaves_routes_unchanged(testbed: tuple[VipProcess, VipProcess, Host], vip: str) -> None:
    host1, _, client = testbed
    family = "-6" if vip == IPV6_VIP else "-4"
    routes = host1.host.run(["ip", family, "route"]).stdout
    assert host1.do("raise 2") == "done"
    assert host1.host.run(["ip", family, "route"]).stdout == routes
    target = "2001:db8::d" if vip == IPV6_VIP else client.address
    output = host1.host.run(["ip", family, "route", "get", target]).stdout.split()
    assert output[output.index("src") + 1] != vip.partition("/")[0]
    eventually(lambda: not host1.has_vip(), 5)
    assert host1.host.run(["ip", family, "route"]).stdout == routes


@BOTH_FAMILIES
@pytest.mark.smoke
def test_manually_added_vip_is_removed_from_any_interface(testbed: tuple[VipProcess, VipProcess, Host], vip: str) -> None:
    host1, _, _ = testbed
    host1.host.run(["ip", "addr", "add", f"{vip.partition('/')[0]}/{128 if vip == IPV6_VIP else 32}", "dev", "lo"])
    assert host1.has_vip()
    assert host1.do("drop") == "done"
    assert not host1.has_vip()


@BOTH_FAMILIES
@pytest.mark.smoke
def test_vip_is_removed_if_the_lease_expires_while_it_is_assigned(testbed: tuple[VipProcess, VipProcess, Host], vip: str) -> None:
    host1, _, _ = testbed
    assert host1.vip == vip
    assert host1.do("raise late") == "the lease ran out"
    assert not host1.has_vip()


@BOTH_FAMILIES
@pytest.mark.smoke
def test_watchdog_removes_the_vip_without_the_agent(testbed: tuple[VipProcess, VipProcess, Host], vip: str) -> None:
    host1, _, _ = testbed
    assert host1.do("raise forever") == "done"
    program = f"from agent.watchdog.address import remove_address; print(remove_address({vip!r}) or 'off')"
    assert host1.host.run([sys.executable, "-c", f"import sys; sys.path.insert(0, {str(ROOT)!r}); {program}"]).stdout == "off\n"
    assert not host1.has_vip()


@pytest.mark.extended
def test_vip_without_a_matching_interface_is_reported(hosts: tuple[Host, Host, Host]) -> None:
    process = VipProcess(hosts[0], "198.51.100.7/24")
    try:
        output = process.do("raise 5")
        assert output == "cannot assign 198.51.100.7: no interface of this host has an address in 198.51.100.0/24. Set `interface`"
        assert process.do("drop") == "done"
    finally:
        process.close()


@pytest.mark.extended
@pytest.mark.parametrize("vip", [IPV4_VIP])
def test_linux_router_with_proxy_arp_is_not_a_conflict(testbed: tuple[VipProcess, VipProcess, Host]) -> None:
    host1, host2, router = testbed
    settings = "/proc/sys/net/ipv4/conf/all"
    script = f"""ip link add out type veth peer name beyond; ip link set out up; ip link set beyond up; ip route add 192.0.2.100 dev out
        echo 1 > {settings}/forwarding; echo 1 > {settings}/proxy_arp"""
    assert router.run(["sh", "-ec", script]).returncode == 0
    try:
        host2.host.run(["ip", "neigh", "flush", "all"])
        is_reached(host2.host, IPV4_VIP)
        eventually(lambda: router.mac in host2.host.run(["ip", "neigh", "show", "192.0.2.100"]).stdout, 60, "the router answers for it")
        assert host1.do("probe") == "nobody"
    finally:
        router.run(["sh", "-c", f"ip link del out; echo 0 > {settings}/forwarding; echo 0 > {settings}/proxy_arp"])


def _interface(host: Host) -> str:
    """Return the host's interface in the lab network."""
    lines = host.run(["ip", "-o", "-4", "addr", "show"]).stdout.splitlines()
    return next(line.split()[1] for line in lines if "192.0.2." in line)
