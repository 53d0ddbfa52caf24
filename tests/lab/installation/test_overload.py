"""Query storms on Debian hosts with a real systemd and the shipped units."""

import os
import time
from contextlib import suppress
from pathlib import Path

import pytest

from agent.watchdog.niceness import NICENESS
from tests.lab.faults import storms
from tests.lab.installation.debian.group import GROUP, HEALTHY, POSTMASTER, history, leader, three_hosts
from tests.lab.installation.debian.hosts import DebianHosts
from tests.lab.installation.debian.load import write_load
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.postgres import find_bin_dir

STORM_S = 25
RUNNING = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'"
TARGET = "host=192.0.2.100 user=shop dbname=postgres sslmode=disable"

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(900), pytest.mark.usefixtures("namespaces")]


def test_storms_cause_no_kill_no_failover_and_no_page(package: Path, tmp_path: Path) -> None:
    bin_dir = find_bin_dir()
    assert bin_dir is not None
    with three_hosts(package, require_part("Debian 12")) as hosts:
        application = hosts.network.add("application", 52)
        make_room_for_connections(hosts)
        primary = leader(hosts, "edge1")
        before = hosts.run_on(primary, POSTMASTER), history(hosts, "edge1")
        with write_load(hosts, tmp_path, timeout_s=10.0) as load:
            for unit in ("quorate-agent", "quorate-watchdog", "consul"):
                storms.confine(hosts.processes(primary, unit), storms.last_core())
            for clients in (50, 100):
                with load.during(f"{clients} queries per core"):
                    application.start_unit(storms.UNIT, storms.pgbench_command(bin_dir, TARGET, tmp_path, clients), tmp_path / "storm.log")
                    time.sleep(STORM_S)
                    eventually(lambda clients=clients: hosts.sql(primary, RUNNING) == str(clients))
                    application.stop_unit(storms.UNIT)
            hosts.retry_on("edge1", HEALTHY)
            assert (hosts.run_on(primary, POSTMASTER), history(hosts, "edge1")) == before
            load.assert_no_row_is_lost()
        agent, *children = sorted(hosts.processes(primary, "quorate-agent"), key=lambda pid: b"--config\0" not in command_of(pid))
        assert nicenesses([agent]) == {NICENESS}
        assert min(nicenesses(children)) == 0


def make_room_for_connections(hosts: DebianHosts) -> None:
    for name in ("pg1", "pg2"):
        hosts.sql(name, "ALTER SYSTEM SET max_connections = 200")
        hosts.sql(name, "SELECT pg_reload_conf()")
    hosts.run_on("pg1", f"quorate restart {GROUP} --all --yes")
    hosts.retry_on("edge1", HEALTHY)


def command_of(pid: int) -> bytes:
    with suppress(OSError):
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    return b""


def nicenesses(pids: list[int]) -> set[int]:
    found = set()
    for pid in pids:
        with suppress(OSError):  # it has just ended
            found |= {os.getpriority(os.PRIO_PROCESS, thread) for thread in storms.threads_of([pid])}
    return found
