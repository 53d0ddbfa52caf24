"""The lab's hosts and network: namespaces on one machine, joined by a bridge, with link failures and partitions.

    with Network() as network:
        h1, h2 = network.add("h1", 11), network.add("h2", 12)
        h1.run(["ping", "-c1", "-W1", h2.address])
        network.partition(["h1"], ["h2"])          # drops all packets in both directions, also on established connections
        network.one_way(["h1"], ["h2"])            # the same, only from h1 to h2
        network.add_packet_loss(["h1"], 0.3)       # drops 30 % of the packets to and from h1
        network.heal()
        network.add_sites({("east", "west"): 0.05})   # round trips in seconds; then network.add("e1", 13, site="east")
        h1.crash(); h1.boot()                      # kills everything on the host; it returns with a new boot ID
        h1.start_unit("web", ["python3", "-m", "http.server"], log)     # restarted whenever it exits

A host is a set of network, mount, PID, IPC and UTS namespaces. They are anonymous: nothing is mounted or named in the root namespace, and
the kernel removes them with their last process. Process 1 of each host (init.py) exits when the lab does, even after SIGKILL. A killed lab
leaves only a directory, whose name contains its pid, so that the next lab can remove it.

The bridge has its own namespace, so the hosts cannot change the partition rules and can use nftables freely. The addresses are 192.0.2.N
and 2001:db8::N, with N below 255. The lab needs root, and any number of labs can run at the same time.

Each site has its own bridge, a delayed link (relay.py) to each other site, and a direct cable to the main bridge. All of these are isolated
ports, so a frame crosses at most one of them: sites do not relay for each other, and a host without a site reaches all sites without delay.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import IO, Any, Self

ROOT = Path(__file__).resolve().parents[2]
DIRECTORY_PREFIX = "q-lab-"
REQUEST_TIMEOUT_S = 20.0
TEARDOWN_TIMEOUT_S = 60.0
"""The time allowed for the kernel to tear down a host, which is slow on a busy machine."""
RUN_TIMEOUT_S = 30.0
TAP_QUEUE_FRAMES = 10_000


class LabFailed(Exception):
    """The lab itself failed. This does not indicate a fault in the software under test."""


def unsupported_reason() -> str | None:
    """Return why this machine cannot run lab hosts, or None if it can."""
    if os.geteuid() != 0:
        return "hosts as namespaces need root"
    for program in ("ip", "nft", "unshare", "nsenter"):
        if shutil.which(program) is None:
            return f"hosts as namespaces need the program {program}"
    rules = "add table bridge q; add chain bridge q c { type filter hook forward priority 0; }"
    command = [str(shutil.which("unshare")), "--net", "nft", rules]
    result = subprocess.run(command, check=False, capture_output=True, text=True, timeout=RUN_TIMEOUT_S)
    return f"hosts as namespaces need nft on a bridge: {result.stderr.strip()[:200]}" if result.returncode else None


def run_checked(command: Sequence[str], text: str = "", timeout_s: float = RUN_TIMEOUT_S) -> str:
    """Run a helper program and return its output. Raise LabFailed with its error message if it fails."""
    result = subprocess.run(command, check=False, input=text, capture_output=True, text=True, timeout=timeout_s)
    if result.returncode != 0:
        raise LabFailed(f"{' '.join(command[-4:])}: {(result.stderr or result.stdout).strip()[:500]} [{text[:200]}]")
    return result.stdout


class Namespaces:
    """A set of namespaces with its process 1. They exist until `kill()` is called or this process exits."""

    def __init__(self, name: str, boot_id_file: Path, on_event: Callable[[dict[str, Any]], None] | None = None) -> None:
        self.name = name
        self._on_event = on_event
        self._replies: dict[str, dict[str, Any]] = {}
        self._changed = threading.Condition()
        self._has_exited = False
        program = [sys.executable, "-I", "-S", str(Path(__file__).with_name("init.py")), name, str(boot_id_file)]
        self._process = subprocess.Popen(
            program,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,  # Ctrl-C must reach only the lab, which stops the hosts in order
            cwd="/",
        )
        threading.Thread(target=self._read_messages, name=f"{name} reader", daemon=True).start()
        try:
            self.wait_for(lambda: {"ready", "inside"} <= self._replies.keys(), "its first process")
        except BaseException:
            self._reap()
            raise
        self.pid: int = self._replies["inside"]["pid"]

    def _read_messages(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as stdout:
            for line in stdout:
                self._on_message(json.loads(line))
        with self._changed:
            self._has_exited = True
            self._changed.notify_all()

    def _on_message(self, message: dict[str, Any]) -> None:
        with self._changed:
            self._replies[str(message.get("token") or next(iter(message)))] = message
            self._changed.notify_all()
        if self._on_event is not None and ("started" in message or "ended" in message):
            self._on_event(message)

    def wait_for(self, condition: Callable[[], bool], description: str) -> None:
        with self._changed:
            if not self._changed.wait_for(lambda: self._has_exited or condition(), REQUEST_TIMEOUT_S) or not condition():
                raise LabFailed(f"{self.name}: {description} did not answer")

    def request(self, **fields: object) -> dict[str, Any]:
        """Send a request to process 1 and return its reply."""
        token = uuid.uuid4().hex
        assert self._process.stdin is not None
        try:
            self._process.stdin.write(json.dumps({**fields, "token": token}).encode() + b"\n")
            self._process.stdin.flush()
        except OSError as error:
            raise LabFailed(f"{self.name} is gone: {error.strerror}") from error
        self.wait_for(lambda: token in self._replies, f"{fields.get('do')} {fields.get('name', '')}")
        return self._replies.pop(token)

    def enter(self, command: Sequence[str]) -> list[str]:
        """Return the command line that runs `command` inside all of these namespaces."""
        return ["nsenter", "-t", str(self.pid), "-n", "-m", "-p", "-i", "-u", "--", *command]

    def ip(self, *lines: str) -> None:
        """Run `ip -batch` with these lines in the network namespace."""
        run_checked(["nsenter", "-t", str(self.pid), "-n", "ip", "-batch", "-"], "\n".join(lines) + "\n")

    def nft(self, rules: str) -> None:
        """Load nftables rules atomically in the network namespace."""
        run_checked(["nsenter", "-t", str(self.pid), "-n", "nft", "-f", "-"], rules)

    def kill(self) -> None:
        """Kill all processes in the namespaces at once, and wait until they are gone."""
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        self._reap()

    def _reap(self) -> None:
        """Close the standard input of process 1, which makes it exit, and wait for it."""
        assert self._process.stdin is not None
        with contextlib.suppress(OSError):
            self._process.stdin.close()
        try:
            self._process.wait(TEARDOWN_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            raise LabFailed(f"{self.name}: its processes survive SIGKILL") from None


class Host:
    """One host. It can be crashed and booted any number of times."""

    def __init__(self, network: Network, name: str, number: int, site: str | None = None) -> None:
        self.name = name
        self.site = site
        self.number = number
        self.address = f"192.0.2.{number}"
        self.address6 = f"2001:db8::{number}"
        self.mac = f"02:00:00:00:00:{number:02x}"
        self.boot_id = ""
        self._network = network
        self._namespaces: Namespaces | None = None

    @property
    def is_up(self) -> bool:
        return self._namespaces is not None

    @property
    def namespaces(self) -> Namespaces:
        """The host's namespaces. Raises LabFailed while the host is down."""
        if self._namespaces is None:
            raise LabFailed(f"{self.name} is down")
        return self._namespaces

    @property
    def netns(self) -> str:
        """The path of the host's network namespace, which is valid while the host is up."""
        return f"/proc/{self.namespaces.pid}/ns/net"

    def boot(self) -> None:
        """Create new namespaces with a new boot ID, and connect them to the bridge."""
        if self._namespaces is not None:
            raise LabFailed(f"{self.name} is up already")
        self.boot_id = str(uuid.uuid4())
        boot_id_file = self._network.directory / f"{self.name}.boot_id"
        boot_id_file.unlink(missing_ok=True)
        boot_id_file.write_text(self.boot_id + "\n", encoding="ascii")
        self._namespaces = Namespaces(self.name, boot_id_file, lambda message: self._network.on_host_event(self.name, message))
        self._network.plug(self)

    def crash(self) -> None:
        """Simulate a power cut. Disconnect the link first, so that not even a FIN is sent, and then kill every process."""
        namespaces = self.namespaces
        self._network.link(self.name, up=False)
        self._namespaces = None
        namespaces.kill()
        self._network.unplug(self)

    def enter(self, command: Sequence[str]) -> list[str]:
        """Return the command line that runs `command` on this host."""
        return self.namespaces.enter(command)

    def run(self, command: Sequence[str], timeout_s: float = RUN_TIMEOUT_S, text: str = "") -> subprocess.CompletedProcess[str]:
        """Run a program on this host and wait for it. The caller must check the exit code."""
        return subprocess.run(self.enter(command), check=False, input=text, capture_output=True, text=True, timeout=timeout_s)

    def popen(self, command: Sequence[str], **options: Any) -> subprocess.Popen[Any]:
        """Start a program on this host. The returned pid is that of nsenter. The program dies with the host."""
        return subprocess.Popen(self.enter(command), **options)

    def start_unit(
        self, unit: str, command: Sequence[str], log: Path, environment: Mapping[str, str] | None = None, *, restart: bool = True
    ) -> None:
        """Start a unit, replacing any unit of the same name. With `restart`, it is restarted 100 ms after it exits."""
        options = {"environment": dict(environment or {}), "restart": restart}
        self.namespaces.request(do="keep", name=unit, command=list(command), log=str(log), **options)

    def stop_unit(self, unit: str, signal_number: signal.Signals = signal.SIGKILL) -> None:
        """Stop a unit without restarting it. Do nothing if there is no such unit."""
        self.namespaces.request(do="hold", name=unit, signal=int(signal_number))

    def signal(self, unit: str, signal_number: signal.Signals) -> None:
        """Send a signal to the unit's main process, if it is running."""
        self.namespaces.request(do="signal", name=unit, signal=int(signal_number))

    def processes(self) -> tuple[int, ...]:
        """Return the pids of all processes on the host, as seen from this process."""
        namespace = os.readlink(f"/proc/{self.namespaces.pid}/ns/pid")  # noqa: PTH115 (not a path: pid:[1])
        pids = []
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit():
                with contextlib.suppress(OSError):
                    if os.readlink(entry / "ns/pid") == namespace:  # noqa: PTH115 (not a path)
                        pids.append(int(entry.name))
        return tuple(sorted(pids))


class Network:
    """The bridge and its hosts. Call `close`, or use it as a context manager."""

    def __init__(self, on_event: Callable[[str, dict[str, Any]], None] | None = None) -> None:
        remove_stale_directories()
        self.directory = Path(tempfile.mkdtemp(prefix=f"{DIRECTORY_PREFIX}{os.getpid()}-", dir="/tmp"))
        self.directory.chmod(0o755)
        (self.directory / _pid_namespace()).touch()
        self.hosts: dict[str, Host] = {}
        self._on_event = on_event
        self._cuts: set[tuple[str, str]] = set()
        self._losses: dict[str, float] = {}
        self._bridges: dict[str | None, str] = {None: "br0"}
        """The bridge names by site."""
        boot_id_file = self.directory / "bridge.boot_id"
        boot_id_file.write_text(f"{uuid.uuid4()}\n", encoding="ascii")
        try:
            self._bridge = Namespaces("bridge", boot_id_file)
            self._add_bridge("br0")
            self._load_rules()
        except BaseException:
            self.close()
            raise

    def _add_bridge(self, name: str) -> None:
        self._bridge.ip(f"link add {name} type bridge stp_state 0 forward_delay 0 mcast_snooping 0", f"link set {name} up")

    def _add_isolated_port(self, port: str, bridge: str) -> None:
        self._bridge.ip(f"link set {port} master {bridge}", f"link set {port} type bridge_slave isolated on", f"link set {port} up")

    def add_sites(self, round_trips_s: Mapping[tuple[str, str], float]) -> None:
        """Create the sites in `round_trips_s`, and link each pair of sites with its given round-trip time. Call this only once."""
        for site in dict.fromkeys(site for pair in round_trips_s for site in pair):
            bridge = self._bridges[site] = f"br{len(self._bridges)}"
            self._add_bridge(bridge)
            self._bridge.ip(f"link add {bridge}.br0 type veth peer name br0.{bridge}")
            self._add_isolated_port(f"{bridge}.br0", bridge)
            self._add_isolated_port(f"br0.{bridge}", "br0")
        for pair, round_trip_s in round_trips_s.items():
            first, second = (self._bridges[site] for site in pair)
            taps = {f"{first}.{second}": first, f"{second}.{first}": second}
            for tap, bridge in taps.items():
                self._bridge.ip(f"tuntap add dev {tap} mode tap", f"link set {tap} txqueuelen {TAP_QUEUE_FRAMES}")
                self._add_isolated_port(tap, bridge)
            command = [sys.executable, "-m", "tests.lab.relay", *taps, str(round_trip_s)]
            log = str(self.directory / "relay.log")
            environment = {"PYTHONPATH": str(ROOT)}
            self._bridge.request(do="keep", name="|".join(pair), command=command, log=log, environment=environment, restart=True)

    def add(self, name: str, number: int, site: str | None = None) -> Host:
        """Add and boot a host with the address 192.0.2.`number`."""
        host = Host(self, name, number, site)
        self.hosts[name] = host
        host.boot()
        return host

    def on_host_event(self, host: str, message: dict[str, Any]) -> None:
        """Pass on an event from a host's process 1. This is called on that host's reader thread."""
        if self._on_event is not None:
            self._on_event(host, message)

    def plug(self, host: Host) -> None:
        """Connect the host's eth0 to the bridge with a new veth pair. Duplicate address detection is off, so addresses work at once."""
        pid = host.namespaces.pid
        self._bridge.ip(
            f"link add {host.name} type veth peer name eth0 address {host.mac} netns {pid}",
            f"link set {host.name} master {self._bridges[host.site]} up",
        )
        host.namespaces.ip(
            "link set lo up",
            "link set eth0 up",
            f"addr add {host.address}/24 brd + dev eth0",
            f"addr add {host.address6}/64 dev eth0 nodad",
        )

    def unplug(self, host: Host) -> None:
        """Delete the host's veth pair. The kernel would do so too, a moment later, when it removes the host's namespace."""
        command = ["nsenter", "-t", str(self._bridge.pid), "-n", "ip", "link", "del", host.name]
        result = subprocess.run(command, check=False, capture_output=True, text=True, timeout=RUN_TIMEOUT_S)
        if result.returncode != 0 and "Cannot find device" not in result.stderr:
            raise LabFailed(f"{host.name}: cannot delete its link: {result.stderr.strip()[:200]}")

    def link(self, *names: str, up: bool) -> None:
        """Connect or disconnect the cables of these hosts. Their addresses and processes stay."""
        self._bridge.ip(*(f"link set {name} {'up' if up else 'down'}" for name in names))

    def partition(self, a: Iterable[str], b: Iterable[str]) -> None:
        """Drop all packets between the hosts in `a` and those in `b`. Earlier partitions remain."""
        a = list(a)
        b = list(b)
        self._cuts |= {pair for x in self._validate_names(a) for y in self._validate_names(b) if x != y for pair in ((x, y), (y, x))}
        self._load_rules()

    def one_way(self, sources: Iterable[str], targets: Iterable[str]) -> None:
        """Drop all packets from `sources` to `targets`, but not in the other direction. Earlier partitions remain."""
        targets = list(targets)
        self._cuts |= {(x, y) for x in self._validate_names(sources) for y in self._validate_names(targets) if x != y}
        self._load_rules()

    def add_packet_loss(self, names: Iterable[str], share: float) -> None:
        """Randomly drop this share of the packets to and from each of these hosts, including ARP and neighbour discovery."""
        self._losses |= dict.fromkeys(self._validate_names(names), share)
        self._load_rules()

    def _validate_names(self, names: Iterable[str]) -> list[str]:
        names = list(names)
        if unknown := set(names) - self.hosts.keys():
            raise LabFailed(f"no such host: {', '.join(sorted(unknown))}")
        return names

    def heal(self) -> None:
        """Remove all partitions and packet loss, and reconnect all links. Hosts that are down stay down."""
        self._cuts.clear()
        self._losses.clear()
        self._load_rules()
        for host in self.hosts.values():
            if host.is_up:
                self.link(host.name, up=True)

    def _drop_rule(self, source: Host, target: Host) -> str:
        """Return an nftables rule that drops frames from `source` to `target`. Across sites, the sender is matched by its MAC address."""
        sender = f'iifname "{source.name}"' if source.site == target.site else f"ether saddr {source.mac}"
        return f'  {sender} oifname "{target.name}" drop'

    def _load_rules(self) -> None:
        drops = [self._drop_rule(self.hosts[source], self.hosts[target]) for source, target in sorted(self._cuts)]
        for name, share in sorted(self._losses.items()):
            sample = "" if round(100 * share) >= 100 else f"numgen random mod 100 < {round(100 * share)} "
            drops += [f'  {direction} "{name}" {sample}drop' for direction in ("iifname", "oifname")]
        chain = "chain forward {\n  type filter hook forward priority 0; policy accept;\n" + "\n".join(drops) + "\n}"
        self._bridge.nft(f"table bridge cuts\ndelete table bridge cuts\ntable bridge cuts {{\n{chain}\n}}\n")

    def close(self, before_removal: Callable[[], None] = lambda: None) -> None:
        """Kill all hosts and remove the lab's directory. It is safe to call this more than once."""
        for host in self.hosts.values():
            if host.is_up:
                namespaces = host.namespaces
                host._namespaces = None
                namespaces.kill()
        if hasattr(self, "_bridge"):
            self._bridge.kill()
        before_removal()
        shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()


def remove_stale_directories() -> None:
    """Remove the directories that killed labs left behind. A pid means nothing outside the namespace of its lab."""
    for directory in Path("/tmp").glob(f"{DIRECTORY_PREFIX}*-*"):
        pid = directory.name.removeprefix(DIRECTORY_PREFIX).split("-")[0]
        if pid.isdigit() and not Path(f"/proc/{pid}").exists() and {file.name for file in directory.glob("pid:*")} <= {_pid_namespace()}:
            shutil.rmtree(directory, ignore_errors=True)


def _pid_namespace() -> str:
    return str(Path("/proc/self/ns/pid").readlink())


def tail(file: IO[str] | Path, lines: int = 40) -> str:
    """Return the last lines of a log, for an error message."""
    text = file.read_text(errors="replace") if isinstance(file, Path) else file.read()
    return "\n".join(text.splitlines()[-lines:])
