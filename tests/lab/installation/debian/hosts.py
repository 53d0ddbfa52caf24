"""Lab hosts that are Debian systems with a real systemd. They have no package index, and quorate is not installed. Needs root.

    with debian_hosts({"pg1": 11, "pg2": 12}, tree) as hosts:
        hosts.shell('ssh pg1 "dpkg -i /tmp/quorate.deb"')
        hosts.reboot("pg1")

Scripts run outside the hosts, and reach them with substitutes for `ssh` and `scp`. Host names are fully qualified: pg1.example.test.
Unlike a real host, each has its address before systemd starts, no resolver, no timers and the locale C. The tests that depend on one of
these change it. The `ssh` has no login session, and accepts no options. A test fails if it has disturbed the hosts' `pager`.
"""

import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.lab.engines.postgres_template import OPERATOR_OPTIONS
from tests.lab.faults import cgroups, disks
from tests.lab.installation.debian.pager import URL, Pager
from tests.lab.network import Host, Network
from tests.lab.priority import high_cpu_share
from tests.plugins.left_out import left_out, require_part
from tests.polling import eventually

HERE = Path(__file__).parent
DOMAIN = "example.test"
BOOT_TIMEOUT_S = 120
MEMORY_BYTES = 6 << 30
"""The most that the files of in-memory hosts may take."""
DISABLED = "redis-server redis-sentinel patroni repmgrd keepalived haproxy nginx pgbouncer"
"""Debian enables a service when it is installed. A test enables those that it needs."""
SSH = """#!/bin/sh
cgroup=$(cat "$(dirname "$0")/$1")
shift
pid=$(head -n 1 "$cgroup/init.scope/cgroup.procs") && mkdir -p "$cgroup/ssh" && echo $$ > "$cgroup/ssh/cgroup.procs" || exit 255
exec nsenter -t "$pid" --all --root --wd -- setpriv --bounding-set=-sys_time \\
  /usr/bin/env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin /bin/sh -c "$*"
"""
SCP = """#!/bin/sh
exec "$(dirname "$0")/ssh" "${2%%:*}" "cat > ${2#*:}" < "$1"
"""


@dataclass(frozen=True)
class DebianHosts:
    """Running hosts. `tools_dir` contains `ssh`, `scp`, and for each host a file with the path of its cgroup."""

    network: Network
    tree: Path
    tools_dir: Path
    full_names: dict[str, str]
    pager: Pager

    @property
    def hosts(self) -> Mapping[str, Host]:
        return self.network.hosts

    @property
    def shared_dir(self) -> Path:
        """The directory that every host has as /mnt."""
        return self.network.directory / "shared"

    def running(self) -> list[str]:
        return [name for name in self.full_names if self.hosts[name].is_up]

    def try_shell(self, script: str, directory: Path = Path("/"), timeout_s: float = 400) -> subprocess.CompletedProcess[str]:
        """Run an operator's script. Its standard error is part of `stdout`."""
        return subprocess.run(
            ["/usr/bin/timeout", "-s", "KILL", str(timeout_s), "/bin/sh", "-c", script],
            check=False,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout_s + 60,
            cwd=directory,
            env=os.environ | {"PATH": f"{self.tools_dir}:{os.environ['PATH']}"},
        )

    def shell(self, script: str, directory: Path = Path("/"), timeout_s: float = 400) -> str:
        """Run a script that must succeed, and return its output."""
        result = self.try_shell(script, directory, timeout_s)
        assert result.returncode == 0, f"{script}\n{result.stdout[-6000:]}\n{self.journals()}"
        return result.stdout

    def run_on(self, host: str, command: str) -> str:
        """Run a command that must succeed on `host`, and return its output."""
        return self.shell(shlex.join(("ssh", host, command))).strip()

    def retry_on(self, host: str, command: str) -> None:
        """Repeat a command on this host until it succeeds."""
        self.shell(shlex.join(("ssh", host, f"until {command}; do sleep 0.5; done")), timeout_s=120)

    def sql(self, host: str, statement: str, port: int = 5432) -> str:
        return self.run_on(
            host, f"PGOPTIONS={shlex.quote(OPERATOR_OPTIONS)} runuser -u postgres -- psql -p {port} -qAtc {shlex.quote(statement)}"
        )

    def processes(self, host: str, unit: str) -> list[int]:
        """Return the pids of a service's processes, as seen from this process."""
        return [*map(int, (self._cgroup(host) / f"system.slice/{unit}.service/cgroup.procs").read_text(encoding="ascii").split())]

    def journals(self, lines: int = 25) -> str:
        command = f"journalctl -o short-precise -n {lines} -u 'quorate*'"
        return "\n".join(self.try_shell(shlex.join(("ssh", name, command)), timeout_s=20).stdout for name in self.full_names)

    def save_logs(self) -> Path:
        """Copy each running host's journal and database logs to a new directory, which outlasts the hosts."""
        directory = Path(tempfile.mkdtemp(prefix="quorate-hosts-"))
        command = "journalctl -o short-precise; tail -n 300 /var/lib/postgresql/*/*.log /var/log/postgresql/*.log /var/log/redis/*.log"
        for name in self.running():
            (directory / name).write_text(self.try_shell(shlex.join(("ssh", name, command)), timeout_s=20).stdout)
        return directory

    def assert_pager_is_undisturbed(self) -> None:
        """Silence proves nothing about an agent that lacks the channel."""
        file = "/etc/quorate/quorate.yaml"
        for name in self.running():
            self.run_on(name, f"! systemctl -q is-active quorate-agent || ! grep -q ^groups: {file} || grep -qF {URL} {file}")
        self.pager.assert_undisturbed()

    def reboot(self, name: str) -> None:
        self.power_off(name)
        self.power_on(name)

    def power_off(self, name: str) -> None:
        """Shut the host down cleanly, as the command `poweroff` does."""
        self.try_shell(f"ssh {name} systemctl poweroff")
        events = self._cgroup(name) / "cgroup.events"
        eventually(lambda: "populated 0" in events.read_text(), BOOT_TIMEOUT_S, f"{name} has shut down")
        self.hosts[name].crash()

    def power_on(self, name: str) -> None:
        self.hosts[name].boot()
        self.start_systemd(name)
        self.wait_for_boot(name)

    def replace(self, name: str, number: int) -> None:
        """Boot a newly installed host at 192.0.2.`number`, under the name of one that is down."""
        shutil.rmtree(self.network.directory / f"{name}.disk")
        self.add(name, number)

    def add(self, name: str, number: int) -> None:
        """Boot a further host at 192.0.2.`number`, or give that address to one that is down."""
        self.full_names.setdefault(name, f"{name}.{DOMAIN}")
        self.network.add(name, number)
        self.start_systemd(name)
        self.wait_for_boot(name)

    def start_systemd(self, name: str) -> None:
        cgroup = self._cgroup(name)
        console = self.network.directory / f"{name}.console"
        (self.tools_dir / name).write_text(str(cgroup), encoding="ascii")
        variables = {
            "OUTER_MOUNTS": str(Path("/proc/self/ns/mnt").readlink()),
            "CGROUP": str(cgroup),
            "TREE": str(self.tree),
            "DISK": str(self.network.directory / f"{name}.disk"),
            "SHARED": str(self.shared_dir),
            "CONSOLE": str(console),
            "FULL_NAME": self.full_names[name],
            "HOSTS": "\n".join(f"{self.hosts[other].address} {full_name} {other}" for other, full_name in self.full_names.items()),
            "DISABLED": DISABLED,
            "SUBSCRIBE": str(HERE / "subscribe.sh"),
            "PAGER_URL": URL,
            "CONSUL": str(require_part("Consul")),
            "CONSUL_UNIT": str(HERE / "consul.service"),
        }
        self.hosts[name].start_unit("systemd", ["sh", str(HERE / "boot.sh")], console, variables, restart=False)

    def wait_for_boot(self, name: str) -> None:
        def has_booted() -> bool:
            return self.try_shell(f"ssh {name} systemctl is-system-running").stdout.strip() in ("running", "degraded")

        console = self.network.directory / f"{name}.console"
        try:
            eventually(has_booted, BOOT_TIMEOUT_S, f"{name} has booted")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{console.read_text(errors='replace')[-3000:]}") from None

    def _cgroup(self, name: str) -> Path:
        cgroup = cgroups.for_systemd(self.hosts[name].boot_id)
        if cgroup is None:
            left_out("no writable control group of version 2, which systemd needs", "run the tests outside a container")
        return cgroup


@contextmanager
def debian_hosts(
    numbers: Mapping[str, int], tree: Path, full_names: Mapping[str, str] | None = None, *, in_memory: bool = False
) -> Iterator[DebianHosts]:
    """Boot hosts at 192.0.2.NUMBER. `full_names` overrides host names. `in_memory` gives this thread a mount namespace of its own."""
    if in_memory:
        disks.unshare_mounts()
    try:
        with high_cpu_share(), Network() as network, ExitStack() as mounts:
            if in_memory:
                disks.mount_small(network.directory, MEMORY_BYTES, 0o755)
                mounts.callback(disks.unmount, network.directory)
            tools_dir = network.directory / "desk"
            tools_dir.mkdir()
            for program, text in (("ssh", SSH), ("scp", SCP)):
                (tools_dir / program).write_text(text)
                (tools_dir / program).chmod(0o755)
            names = {name: f"{name}.{DOMAIN}" for name in numbers} | dict(full_names or {})
            hosts = DebianHosts(network, tree, tools_dir, names, Pager(network))
            for name, number in numbers.items():
                network.add(name, number)
            for name in numbers:
                hosts.start_systemd(name)
            for name in numbers:
                hosts.wait_for_boot(name)
            try:
                yield hosts
                hosts.assert_pager_is_undisturbed()
            except BaseException as error:
                error.add_note(f"The hosts' logs are in {hosts.save_logs()}")
                raise
    finally:
        cgroups.remove(os.getpid())
