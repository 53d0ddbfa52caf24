"""Hosts, links and partitions work as described, do not affect another lab, and leave nothing behind."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features import require_hosts
from tests.lab.network import DIRECTORY_PREFIX, Host, LabFailed, Network
from tests.polling import WAIT_LIMIT_S, eventually
from tests.process_state import is_alive

pytestmark = pytest.mark.extended

PORT = 7000
ECHO_SERVER = f"""
import socket
server = socket.create_server(("::", {PORT}), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    client, _ = server.accept()
    client.sendall(b"hello")
    import threading
    def echo(client=client):
        while data := client.recv(100):
            client.sendall(data)
    threading.Thread(target=echo, daemon=True).start()
"""
CONNECT_SCRIPT = f"""
import socket, sys
with socket.create_connection((sys.argv[1], {PORT}), timeout=0.3) as wire:
    sys.exit(wire.recv(100) != b"hello")
"""
ECHO_CLIENT = f"""
import socket, sys
wire = socket.create_connection((sys.argv[1], {PORT}), timeout={WAIT_LIMIT_S})
wire.recv(100)
for line in sys.stdin:
    try:
        wire.sendall(b"x")
        print(wire.recv(100).decode(), flush=True)
    except OSError as error:
        print(type(error).__name__, flush=True)
    wire.settimeout(0.3)
"""


@pytest.fixture
def network() -> Iterator[Network]:
    require_hosts()
    with Network() as network:
        for number, name in enumerate(("h1", "h2", "h3"), start=11):
            network.add(name, number)
        yield network


def serve(host: Host, directory: Path) -> None:
    host.start_unit("server", [sys.executable, "-c", ECHO_SERVER], directory / "server.log")


def reaches(source: Host, address: str) -> bool:
    return source.run([sys.executable, "-c", CONNECT_SCRIPT, address]).returncode == 0


def test_hosts_reach_each_other_over_ipv4_and_ipv6(network: Network) -> None:
    h1 = network.hosts["h1"]
    h2 = network.hosts["h2"]
    serve(h2, network.directory)
    eventually(lambda: reaches(h1, "192.0.2.12"), 5, "IPv4")
    eventually(lambda: reaches(h1, "2001:db8::12"))


def test_partition_blocks_open_and_new_connections_between_its_sides_only(network: Network) -> None:
    h1, h2, h3 = network.hosts.values()
    serve(h2, network.directory)
    eventually(lambda: reaches(h1, h2.address), 5, "before the cut")
    echo_client = h1.popen([sys.executable, "-c", ECHO_CLIENT, h2.address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    with echo_client:
        assert echo_client.stdin is not None
        assert echo_client.stdout is not None

        def echo() -> str:
            print("x", file=echo_client.stdin, flush=True)
            return echo_client.stdout.readline().strip()  # type: ignore[union-attr]

        assert echo() == "x"
        network.partition(["h2"], ["h1"])
        assert echo() == "TimeoutError"
        assert not reaches(h1, h2.address)
        assert not reaches(h1, h2.address6)
        eventually(lambda: reaches(h3, h2.address))
        network.heal()
        eventually(lambda: reaches(h1, h2.address))
        echo_client.stdin.close()


UDP_SENDER = f"""
import socket, sys
wire = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
for number in range(int(sys.argv[2])):
    wire.sendto(b"%d" % number, (sys.argv[1], {PORT}))
"""
UDP_RECEIVER = f"""
import socket, sys
wire = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
wire.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
wire.bind(("0.0.0.0", {PORT}))
print("ready", flush=True)
sys.stdin.readline()
wire.settimeout(0.05)
got = 0
try:
    while True:
        wire.recv(100)
        got += 1
except TimeoutError:
    print(got, flush=True)
"""


def count_received(source: Host, target: Host, packets: int) -> int:
    """Send `packets` datagrams, and return how many reach the target."""
    with target.popen([sys.executable, "-c", UDP_RECEIVER], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as receiver:
        assert receiver.stdin is not None
        assert receiver.stdout is not None
        assert receiver.stdout.readline() == "ready\n"
        assert source.run([sys.executable, "-c", UDP_SENDER, target.address, str(packets)]).returncode == 0
        print(file=receiver.stdin, flush=True)
        return int(receiver.stdout.readline())


def pin_neighbours(first: Host, other: Host) -> None:
    """Add static neighbour entries on both hosts, because ARP requests would be dropped like any other packet."""
    for source, target in ((first, other), (other, first)):
        command = ["ip", "neigh", "replace", target.address, "lladdr", target.mac, "dev", "eth0"]
        assert source.run(command).returncode == 0


def test_one_way_partition_blocks_traffic_in_one_direction_only(network: Network) -> None:
    h1, h2, h3 = network.hosts.values()
    pin_neighbours(h1, h2)
    serve(h2, network.directory)
    eventually(lambda: reaches(h1, h2.address), 5, "before")
    echo_client = h1.popen([sys.executable, "-c", ECHO_CLIENT, h2.address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    with echo_client:
        assert echo_client.stdin is not None
        assert echo_client.stdout is not None
        print("x", file=echo_client.stdin, flush=True)
        assert echo_client.stdout.readline() == "x\n"
        network.one_way(["h1"], ["h2"])
        print("x", file=echo_client.stdin, flush=True)
        assert echo_client.stdout.readline() == "TimeoutError\n"
        assert not reaches(h1, h2.address)
        assert count_received(h1, h2, 20) == 0
        assert count_received(h2, h1, 20) == 20
        eventually(lambda: reaches(h3, h2.address))
        network.heal()
        eventually(lambda: reaches(h1, h2.address))
        echo_client.stdin.close()


def test_host_on_both_sides_of_a_one_way_partition_receives_nothing_from_the_others(network: Network) -> None:
    h1, h2, h3 = network.hosts.values()
    for target in (h2, h3):
        pin_neighbours(h1, target)
    network.one_way(["h1", "h2", "h3"], ["h1"])
    assert count_received(h2, h1, 20) == 0
    assert count_received(h3, h1, 20) == 0
    assert count_received(h1, h2, 20) == 20


def test_packet_loss_affects_both_directions_of_the_given_host_only(network: Network) -> None:
    h1, h2, h3 = network.hosts.values()
    for first, other in ((h1, h2), (h2, h3)):
        pin_neighbours(first, other)
    network.add_packet_loss(["h1"], 0.3)
    assert 600 <= count_received(h1, h2, 1000) <= 800
    assert 600 <= count_received(h2, h1, 1000) <= 800
    assert count_received(h2, h3, 1000) == 1000
    network.heal()
    assert count_received(h1, h2, 1000) == 1000


def test_disconnected_link_loses_its_carrier_and_recovers(network: Network) -> None:
    h1 = network.hosts["h1"]
    h2 = network.hosts["h2"]
    serve(h2, network.directory)
    eventually(lambda: reaches(h1, h2.address), 5, "before")
    network.link("h2", up=False)
    assert not reaches(h1, h2.address)
    assert "NO-CARRIER" in h2.run(["ip", "link", "show", "eth0"]).stdout
    network.link("h2", up=True)
    eventually(lambda: reaches(h1, h2.address), 5, "afterwards")
    eventually(lambda: reaches(h1, h2.address6), what="an interface that loses its carrier keeps its IPv6 address")


def test_crashed_host_is_unreachable_and_returns_with_a_new_boot_id(network: Network) -> None:
    h1 = network.hosts["h1"]
    h2 = network.hosts["h2"]
    serve(h2, network.directory)
    eventually(lambda: reaches(h1, h2.address), 5, "before")
    pids = h2.processes()
    assert len(pids) >= 2
    first = h2.run(["cat", "/proc/sys/kernel/random/boot_id"]).stdout
    h2.crash()
    assert not any(Path(f"/proc/{pid}/cmdline").exists() for pid in pids)
    assert not reaches(h1, h2.address)
    h2.boot()
    second = h2.run(["cat", "/proc/sys/kernel/random/boot_id"]).stdout
    assert first != second
    assert len(first) == len(second) == 37
    assert Path("/proc/sys/kernel/random/boot_id").read_text() not in (first, second)
    assert h2.processes() == (h2.namespaces.pid,), "nothing starts by itself"
    serve(h2, network.directory)
    eventually(lambda: reaches(h1, h2.address), 5, "afterwards")


def test_killed_unit_is_restarted_and_stopped_unit_is_not(network: Network) -> None:
    h1 = network.hosts["h1"]
    log = network.directory / "log"
    h1.start_unit("unit", ["bash", "-c", 'echo "begun $WORD"; exec sleep 1000'], log, {"WORD": "here"})
    eventually(lambda: log.exists() and log.read_text() == "begun here\n", 5, "started")
    h1.signal("unit", signal.SIGKILL)
    eventually(lambda: log.read_text() == "begun here\n" * 2, 5, "started again")
    h1.signal("unit", signal.SIGSTOP)
    h1.stop_unit("unit", signal.SIGTERM)
    eventually(lambda: h1.processes() == (h1.namespaces.pid,), 5, "the unit has stopped")


def test_concurrent_labs_are_isolated(network: Network) -> None:
    with Network() as other:
        foreign_host = other.add("h1", 11)
        serve(network.hosts["h2"], network.directory)
        eventually(lambda: reaches(network.hosts["h1"], "192.0.2.12"), 5, "a host of the same lab is reachable")
        assert not reaches(foreign_host, "192.0.2.12")
        assert foreign_host.netns != network.hosts["h1"].netns


def test_unknown_host_raises_a_clear_error(network: Network) -> None:
    with pytest.raises(LabFailed, match="no such host: h9"):
        network.partition(["h1"], ["h9"])


LAB_TO_KILL = """
import signal, sys, time
from tests.lab.network import Network
signal.signal(signal.SIGINT, signal.default_int_handler)
network = Network()
host = network.add("h1", 11)
host.start_unit("unit", ["bash", "-c", "setsid sleep 60 & wait"], network.directory / "log")
print(network.directory, *host.processes(), flush=True)
time.sleep(60)
"""


@pytest.mark.parametrize("signal_number", [signal.SIGKILL, signal.SIGINT])
def test_killed_lab_leaves_no_processes_and_the_next_lab_removes_its_directory(network: Network, signal_number: signal.Signals) -> None:
    del network  # the fixture only checks that a lab can run here
    command = [sys.executable, "-c", LAB_TO_KILL]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, cwd=Path(__file__).parents[2]) as lab:
        assert lab.stdout is not None
        directory, *pids = lab.stdout.readline().split()
        assert len(pids) >= 2
        lab.send_signal(signal_number)
    eventually(lambda: not any(is_alive(int(pid)) for pid in pids), 5, "its processes are gone")
    with Network():
        assert not Path(directory).exists(), "the next lab removes the directory"


def test_nothing_is_left_in_the_root_namespace(network: Network) -> None:
    links = [name for _, name in socket.if_nameindex()]
    directory = network.directory
    network.close()
    network.close()
    assert [name for _, name in socket.if_nameindex()] == links
    assert not directory.exists()
    assert str(directory) not in Path("/proc/self/mountinfo").read_text()
    assert not list(Path("/tmp").glob(f"{DIRECTORY_PREFIX}{os.getpid()}-*"))


CREATE_SHARED_MEMORY = """
import ctypes
print(ctypes.CDLL(None).shmget(0x51AB0001, 4096, 0o1600))
"""


def test_shared_memory_is_private_to_a_host_and_freed_by_a_crash(network: Network) -> None:
    h1 = network.hosts["h1"]
    result = h1.run([sys.executable, "-c", CREATE_SHARED_MEMORY])
    assert int(result.stdout) >= 0, result.stderr
    assert str(0x51AB0001) in h1.run(["cat", "/proc/sysvipc/shm"]).stdout
    assert str(0x51AB0001) not in Path("/proc/sysvipc/shm").read_text()
    h1.crash()
    h1.boot()
    assert str(0x51AB0001) not in h1.run(["cat", "/proc/sysvipc/shm"]).stdout


ROUND_TRIP = f"""
import socket, sys, time
with socket.create_connection((sys.argv[1], {PORT}), timeout={WAIT_LIMIT_S}) as wire:
    wire.recv(100)
    sent_s = time.monotonic()
    wire.sendall(b"x")
    wire.recv(100)
    print(time.monotonic() - sent_s)
"""


def test_links_between_sites_add_latency_and_cutting_one_does_not_affect_the_others() -> None:
    require_hosts()
    with Network() as network:
        network.add_sites({("east", "west"): 0.08, ("east", "north"): 0.03, ("west", "north"): 0.05})
        east, west, north = (network.add(site, number, site) for number, site in enumerate(("east", "west", "north"), start=11))
        client = network.add("client", 200)
        for host in (east, west):
            serve(host, network.directory)
        eventually(lambda: reaches(east, west.address))
        assert float(east.run([sys.executable, "-c", ROUND_TRIP, west.address]).stdout) >= 0.08
        west.crash()
        network.partition(["east"], ["west"])
        west.boot()
        serve(west, network.directory)
        for source in (client, north):
            eventually(lambda source=source: reaches(source, east.address) and reaches(source, west.address))  # type: ignore[misc]
        assert (reaches(east, west.address), reaches(west, east.address)) == (False, False)
        network.heal()
        eventually(lambda: reaches(west, east.address))
