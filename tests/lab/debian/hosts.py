"""Hosts of the lab that are Debian machines of their own: a tree that debootstrap made, with nothing of quorate, and no package index.

    with debian_hosts({"pg1": 11, "pg2": 12}, tree) as hosts:
        hosts.shell('ssh pg1 "dpkg -i /tmp/quorate.deb"')

A person's desk reaches them by `ssh` and `scp`. What each writes is in its own memory, and gone with it. Needs root.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.lab.network import Host, Network
from tests.lab.priority import share_of_the_processor
from tests.plugins.left_out import require_part

HERE = Path(__file__).parent
ROOT = "/mnt/root"
"""In a host's own mount namespace."""
BOOT = f"""
set -e
[ "$(readlink /proc/self/ns/mnt)" != "$OUTER" ] || exit 1
mount -t tmpfs none /mnt
mkdir /mnt/upper /mnt/work {ROOT}
mount -t overlay overlay -o "lowerdir=$TREE,upperdir=/mnt/upper,workdir=/mnt/work" {ROOT}
mount -t proc proc {ROOT}/proc
mount --rbind /dev {ROOT}/dev
mount -t tmpfs none {ROOT}/run
mkdir -p {ROOT}/run/systemd/system {ROOT}/etc/consul.d
{{ echo '#!/usr/bin/python3'; cat "$SYSTEMCTL"; }} > {ROOT}/usr/bin/systemctl
chmod 755 {ROOT}/usr/bin/systemctl
install -m 755 "$CONSUL" {ROOT}/usr/bin/consul
install -m 644 "$UNIT" {ROOT}/lib/systemd/system/consul.service
hostname > {ROOT}/etc/hostname
echo "127.0.0.1 localhost $(hostname)" > {ROOT}/etc/hosts
chroot {ROOT} sh -c 'install -d -o postgres -g postgres /run/postgresql; useradd --system consul'
"""
SSH = f"""#!/bin/sh
host=$1
shift
exec nsenter -t "$(cat "$(dirname "$0")/$host")" -n -m -p -i -u -- chroot {ROOT} \\
  /usr/bin/env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin /bin/sh -c "$*"
"""
SCP = """#!/bin/sh
exec "$(dirname "$0")/ssh" "${2%%:*}" "cat > ${2#*:}" < "$1"
"""


@dataclass(frozen=True)
class DebianHosts:
    """`desk`: the folder that a person's `ssh` is in."""

    hosts: Mapping[str, Host]
    desk: Path

    def shell(self, script: str, folder: Path = Path("/"), timeout_s: float = 400) -> str:
        """Run a person's script at the desk; what it printed. AssertionError with all of it when it failed."""
        environment = os.environ | {"PATH": f"{self.desk}:{os.environ['PATH']}"}
        done = subprocess.run(
            ["/usr/bin/timeout", "-s", "KILL", str(timeout_s), "/bin/sh", "-c", script],
            check=False,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout_s + 60,
            cwd=folder,
            env=environment,
        )
        assert done.returncode == 0, f"{script}\n{done.stdout[-6000:]}\n{self._last_words()}"
        return done.stdout

    def until(self, host: str, command: str) -> None:
        """Run it there again and again, until it succeeds."""
        self.shell(shlex.join(("ssh", host, f"until {command}; do sleep 1; done")))

    def sql(self, host: str, statement: str) -> str:
        return self.shell(shlex.join(("ssh", host, f"runuser -u postgres -- psql -qAtc {shlex.quote(statement)}"))).strip()

    def _last_words(self) -> str:
        logs = ["sh", "-c", f"hostname; tail -n 12 {ROOT}/var/log/quorate-agent.log"]
        return "\n".join(host.run(logs).stdout for host in self.hosts.values() if host.is_up)


@contextmanager
def debian_hosts(numbers: Mapping[str, int], tree: Path) -> Iterator[DebianHosts]:
    """Hosts by name, at 192.0.2.NUMBER. Nothing runs on them."""
    consul = require_part("Consul")
    places = {
        "OUTER": str(Path("/proc/self/ns/mnt").readlink()),
        "TREE": str(tree),
        "CONSUL": str(consul),
        "SYSTEMCTL": str(HERE / "systemctl.py"),
        "UNIT": str(HERE / "consul.service"),
    }
    with tempfile.TemporaryDirectory(prefix="q-desk-") as name, share_of_the_processor(), Network() as network:
        desk = Path(name)
        for program, text in (("ssh", SSH), ("scp", SCP)):
            (desk / program).write_text(text, encoding="utf-8")
            (desk / program).chmod(0o755)
        hosts = {}
        for host_name, number in numbers.items():
            host = hosts[host_name] = network.add(host_name, number)
            (desk / host_name).write_text(str(host.space.pid), encoding="ascii")
            booted = host.run(["env", *(f"{key}={value}" for key, value in places.items()), "sh", "-c", BOOT])
            assert booted.returncode == 0, booted.stderr
        yield DebianHosts(hosts, desk)
