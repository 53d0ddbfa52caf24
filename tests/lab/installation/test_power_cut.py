"""Cuts the power of three Debian hosts, and lets something that they need at boot arrive late."""

import json
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.lab.installation.debian.group import HEALTHY, THREE_HOSTS, three_hosts
from tests.lab.installation.debian.hosts import DebianHosts
from tests.lab.installation.debian.load import WriteLoad, write_load
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.name_servers import BindServer, ServerLocation

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]

DATA_DIRS = {"consul": "opt/consul", "etcd": "var/lib/etcd"}
LATE_S = 15
"""Longer than systemd's default start limit allows."""
LATE_DISK = """\
[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c "until test -e /run/disk; do sleep 0.1; done"
"""


def cut_power(load: WriteLoad, description: str, withhold: Callable[[str], object], supply: Callable[[str], object]) -> None:
    hosts = load.hosts
    with hosts.pager.outage("a power cut"), load.during(f"power cut, {description} {LATE_S} s late"):
        for name in THREE_HOSTS:
            hosts.hosts[name].crash()
        for name in THREE_HOSTS:
            hosts.hosts[name].boot()
            withhold(name)
            hosts.start_systemd(name)
        due_s = time.monotonic() + LATE_S
        eventually(lambda: time.monotonic() > due_s)
        for name in THREE_HOSTS:
            supply(name)
        hosts.retry_on("edge1", HEALTHY)
    load.assert_no_row_is_lost()


def move_data(hosts: DebianHosts, name: str, coordinator: str) -> None:
    """Move the data of a host that is off to mount points that appear once /run/disk exists. The boot does not wait for them."""
    disk = hosts.network.directory / f"{name}.disk"
    script = f"""
        mount -t overlay overlay -o lowerdir={hosts.tree},upperdir={disk}/upper,workdir={disk}/work {disk}/root
        cd {disk}/root
        cat > etc/systemd/system/disk.service
        for path in var/lib/postgresql {DATA_DIRS[coordinator]}; do
            mv $path $path.disk
            install -d --owner=$(stat -c %u $path.disk) $path
            echo "/$path.disk /$path none bind,nofail,x-systemd.requires=disk.service" >> etc/fstab
        done"""
    result = hosts.hosts[name].run(["unshare", "--mount", "sh", "-ec", script], text=LATE_DISK)
    assert result.returncode == 0, result.stderr


def use_host_names(hosts: DebianHosts, name: str) -> None:
    """Name the agents' APIs and the coordinator by DNS. The addresses of the nodes stay, because the zone has no reverse records."""
    edits = " ".join(f"-e '/api:\\|url:/s/192.0.2.{number}:/{node}.example.test:/g'" for node, number in THREE_HOSTS.items())
    edits += " -e 's|//127.0.0.1:8501|//local.example.test:8501|'"
    edits += r" -e '/^  etcd: *#/a\    tls_server_name: localhost'"
    hosts.run_on(name, f"sed -i {edits} /etc/quorate/quorate.yaml && grep -q example.test: /etc/quorate/quorate.yaml")
    hosts.run_on(name, "echo 127.0.0.1 localhost > /etc/hosts; echo nameserver 192.0.2.53 > /etc/resolv.conf")


@pytest.mark.parametrize("coordinator", ["consul", "etcd"])
def test_writes_resume_by_themselves(coordinator: str, package: Path, tmp_path: Path) -> None:
    with three_hosts(package, require_part("Debian 12"), coordinator) as hosts, write_load(hosts, tmp_path) as load:

        def change_address(verb: str) -> Callable[[str], None]:
            return lambda name: hosts.hosts[name].namespaces.ip(f"address {verb} {hosts.hosts[name].address}/24 dev eth0")

        cut_power(load, "the address", change_address("del"), change_address("add"))

        records = "\n".join(f"{name} IN A 192.0.2.{number}" for name, number in THREE_HOSTS.items()) + "\nlocal IN A 127.0.0.1"
        (tmp_path / "bind").mkdir()
        name_server = BindServer(require_part("BIND"), at=ServerLocation(tmp_path / "bind", "192.0.2.53"), records=records)
        command = [*map(str, name_server.prepare())]
        for name in THREE_HOSTS:
            use_host_names(hosts, name)

        def start_name_server(_: str) -> None:
            if "ns" not in hosts.hosts:
                hosts.network.add("ns", 53).start_unit("named", command, tmp_path / "named.log")

        cut_power(load, "the name server", lambda _: None, start_name_server)
        cut_power(load, "the data", lambda name: move_data(hosts, name, coordinator), lambda name: hosts.run_on(name, "touch /run/disk"))
        assert_doctor_names_a_coordinator_without_the_drop_in(hosts, coordinator)


def assert_doctor_names_a_coordinator_without_the_drop_in(hosts: DebianHosts, coordinator: str) -> None:
    def is_named() -> bool:
        findings = json.loads(hosts.run_on("pg1", "quorate doctor --output json 2> /dev/null || true"))["findings"]
        return "coordinator_restarts" in {finding["name"] for finding in findings}

    assert not is_named()
    hosts.run_on("pg1", f"rm -r /lib/systemd/system/{coordinator}.service.d && systemctl daemon-reload")
    eventually(is_named)
