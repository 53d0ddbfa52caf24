"""Runs the manual's upgrades of Postgres and quorate as written, on Debian 13 hosts that still have Debian 12's Postgres 15."""

import hashlib
import os
import re
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.install import needs
from tests.install.debian import SPARE_PACKAGES
from tests.lab.installation.debian.group import HEALTHY, THREE_HOSTS, history, leader
from tests.lab.installation.debian.hosts import DebianHosts, debian_hosts
from tests.lab.installation.debian.load import WriteLoad, write_load
from tests.lab.installation.debian.manual import manual_script
from tests.lab.measurement.polling_connection import now_ns
from tests.plugins.left_out import left_out, require_part

MAJOR_UPGRADE = "the manual says that a major upgrade needs an outage"

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1800), pytest.mark.usefixtures("namespaces")]

PAGE = "maintenance.md"
PREPARE = "Prepare a major upgrade"
PERFORM = "Perform a major upgrade"
GO_BACK = "Go back after a major upgrade"
MEMBERS = ("pg1", "pg2")
SCALE = int(os.environ.get("PGBENCH_SCALE", "1"))
"""The size of the data in a major upgrade. 68 is 1 GB."""
POSTMASTER = "head -n 1 /var/lib/postgresql/15/main/postmaster.pid"
WATCHDOG = "systemctl show -P MainPID quorate-watchdog"
AGENT = "systemctl show -P MainPID quorate-agent"
NO_CLUSTER = "[ ! -e /etc/postgresql/17/main ] || pg_dropcluster --stop 17 main\n"
OLD_CLUSTER = "pg_createcluster --encoding LATIN1 --locale C 15 main -- --no-sync --data-checksums --wal-segsize=4"
"""None of these options is the default of Postgres 17."""
ARCHIVING = """
install -d -o postgres /mnt/backups /etc/pgbackrest
install -o postgres -m 600 /dev/stdin /etc/pgbackrest/pgbackrest.conf <<END
[global]
start-fast=y
compress-type=lz4
archive-async=y
repo1-path=/mnt/backups
repo1-bundle=y
repo1-retention-full=9
[pg-main]
pg1-path=/var/lib/postgresql/15/main
END
cat > /etc/postgresql/15/main/conf.d/archive.conf <<END
archive_mode = on
archive_command = '/usr/bin/pgbackrest --stanza=pg-main archive-push %p'
archive_timeout = 60
wal_keep_size = 1GB
END
"""
PGBOUNCER = """
cp /usr/share/doc/quorate/config/examples/pgbouncer/*.ini /etc/pgbouncer
printf '"shop" "secret"\\n"quorate" "console"\\n' > /etc/pgbouncer/userlist.txt
systemd-run --uid postgres pgbouncer /etc/pgbouncer/no-leader.ini
"""
THROUGH_PGBOUNCER = {"targets": ["host=192.0.2.13 port=6432 user=shop password=secret dbname=postgres sslmode=disable"], "timeout_s": 300}


@pytest.fixture(scope="module")
def debian_tree() -> Path:
    require_part("Debian 13")
    if (missing := needs.prepare_part(needs.TWO_VERSIONS_PART, print)) is not None:
        left_out(f"{missing.part.left_out}: {missing.cause}", missing.part.hint)
    return needs.TWO_VERSIONS_TREE


def run_everywhere(hosts: DebianHosts, on_members: str, on_witness: str) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(hosts.run_on, THREE_HOSTS, (on_members, on_members, on_witness)))


def install_group(hosts: DebianHosts, package: Path) -> None:
    """Run "Three hosts" up to its failover, so that the primary on pg1 is still in Debian's unit."""
    hosts.shell(manual_script("Three hosts").partition("ssh pg1 pkill")[0], package.parent)
    assert hosts.run_on("pg1", "systemctl show -P MainPID postgresql@15-main") == hosts.run_on("pg1", POSTMASTER)


# ------------------------------------------------------------------ apt upgrade


def offer_newer_versions(hosts: DebianHosts, packages: list[Path], suffix: str, directory: Path) -> None:
    """Give the hosts a repository that has these packages with higher version numbers, and with their own maintainer scripts."""
    index = ""
    for package in packages:
        tree = directory / package.stem
        if not tree.exists():
            subprocess.run(["/usr/bin/dpkg-deb", "--raw-extract", package, tree], check=True)
        control = re.sub(r"(?m)^Version: .*", rf"\g<0>+{suffix}", (tree / "DEBIAN/control").read_text())
        (tree / "DEBIAN/control").write_text(control)
        file = hosts.shared_dir / f"{tree.name}.deb"
        subprocess.run(["/usr/bin/dpkg-deb", "-Znone", "--build", tree, file], check=True, capture_output=True)
        digest = hashlib.sha256(file.read_bytes()).hexdigest()
        index += f"{control.strip()}\nFilename: {file.name}\nSize: {file.stat().st_size}\nSHA256: {digest}\n\n"
    (hosts.shared_dir / "Packages").write_text(index)
    for name in THREE_HOSTS:
        hosts.run_on(name, "echo 'deb [trusted=yes] file:/mnt ./' > /etc/apt/sources.list; mkdir -p /var/cache/apt/archives/partial")


def test_apt_upgrades_an_adopted_primary_and_one_that_quorate_started(debian_tree: Path, package: Path, tmp_path: Path) -> None:
    packages = [package, *(debian_tree / SPARE_PACKAGES).glob("postgresql-15_*.deb")]
    with debian_hosts(THREE_HOSTS, debian_tree) as hosts:
        run_everywhere(hosts, NO_CLUSTER + OLD_CLUSTER, NO_CLUSTER)
        for name in THREE_HOSTS:
            hosts.run_on(name, """echo '$nrconf{restart} = "a";' > /etc/needrestart/conf.d/automatic.conf""")
        install_group(hosts, package)
        with write_load(hosts, tmp_path) as load:
            offer_newer_versions(hosts, packages, "first", tmp_path)
            assert_packages_are_upgraded(load, "first")
            hosts.run_on("pg1", f"quorate switchover pg-main --to pg1 --yes && until {HEALTHY}; do sleep 1; done")
            offer_newer_versions(hosts, packages[1:], "second", tmp_path)
            assert_packages_are_upgraded(load, "second")


def assert_packages_are_upgraded(load: WriteLoad, suffix: str) -> None:
    """The `first` upgrade includes quorate, whose processes must then be replaced. Otherwise needrestart must not restart its agents."""
    hosts = load.hosts
    earlier = history(hosts, "pg1")
    pids = {(name, command): hosts.run_on(name, command) for name in MEMBERS for command in (AGENT, WATCHDOG)}
    output = load.run_procedure("Upgrade the packages", PAGE)
    assert [entry for entry in history(hosts, "pg1")[len(earlier) :] if entry[0] != "back"] == [("switchover", "pg2")], output
    replaced = {process for process, pid in pids.items() if hosts.run_on(*process) != pid}
    assert replaced == (set(pids) if suffix == "first" else {("pg1", WATCHDOG)}), output
    for name in MEMBERS:
        assert hosts.run_on(name, "dpkg-query -W -f '${Version}' postgresql-15").endswith(suffix)
        hosts.run_on(name, f"runuser -u postgres -- test /proc/$({POSTMASTER})/exe -ef /usr/lib/postgresql/15/bin/postgres")


# ------------------------------------------------------------------ major upgrade


def configure(hosts: DebianHosts, **keys: Any) -> None:
    """Replace keys of the group in quorate.yaml on every host."""
    tree = yaml.load(hosts.run_on("pg1", "cat /etc/quorate/quorate.yaml"), yaml.BaseLoader)  # noqa: S506 - the key `on` stays a string
    group = tree["groups"]["pg-main"]
    group["postgres"]["parameters"] = {"work_mem": "7MB", **keys.pop("parameters", {})}
    group |= keys
    (hosts.shared_dir / "quorate.yaml").write_text(re.sub(r"'(\d+|true|false)'", r"\1", yaml.safe_dump(tree, sort_keys=False)))
    command = f"cat /mnt/quorate.yaml > /etc/quorate/quorate.yaml; systemctl {'restart' if keys else 'reload'} quorate-agent"
    run_everywhere(hosts, command, command)


@contextmanager
def group_with_backups_and_pgbouncer(tree: Path, package: Path, directory: Path) -> Iterator[WriteLoad]:
    with debian_hosts(THREE_HOSTS, tree) as hosts:
        run_everywhere(hosts, NO_CLUSTER + OLD_CLUSTER + ARCHIVING, NO_CLUSTER)
        hosts.run_on("pg1", "pg_ctlcluster 15 main start && runuser -u postgres -- pgbackrest --stanza=pg-main stanza-create")
        hosts.run_on("pg1", f"runuser -u postgres -- pgbench -i -q -I dtGvp -s {SCALE}")
        hosts.sql("pg1", "ALTER SYSTEM SET lock_timeout = '9min'")
        install_group(hosts, package)
        hosts.run_on("edge1", PGBOUNCER)
        for name in THREE_HOSTS:
            hosts.run_on(name, "echo console | install -o postgres -m 600 /dev/stdin /etc/quorate/pgbouncer.password")
        example = yaml.safe_load(hosts.run_on("pg1", "cat /usr/share/doc/quorate/config/examples/pgbouncer/answers.yaml"))
        routes = [{"vip": {"address": "192.0.2.100/24"}}, *example["groups"]["pg-main"]["follows_leader"]]
        hosts.run_on("pg1", "quorate pause pg-main --yes")
        configure(hosts, follows_leader=routes, backups={"pgbackrest": {}})
        hosts.run_on("pg1", "quorate resume pg-main")
        hosts.retry_on("pg1", "quorate backup run pg-main")
        hosts.retry_on("pg1", HEALTHY)
        with write_load(hosts, directory, **THROUGH_PGBOUNCER) as load:
            yield load


@contextmanager
def without_errors(load: WriteLoad, description: str) -> Iterator[None]:
    """Verify a procedure whose downtime has no limit. The client numbers its attempts, so a failed one leaves a gap."""
    with load.hosts.pager.outage(MAJOR_UPGRADE), load.procedure(description, max_pause_s=None):
        first = len(load.acknowledged()) - 1
        yield
    numbers = [row.row_id for row in load.acknowledged()[first:]]
    assert numbers == list(range(numbers[0], numbers[-1] + 1))


def drop_new_clusters(hosts: DebianHosts) -> None:
    run_everywhere(hosts, NO_CLUSTER, "true")


def assert_version(hosts: DebianHosts, version: int) -> None:
    """Both members run this version with their settings, and the newest backup is of it."""
    names = ("work_mem", "lock_timeout", "data_checksums", "wal_segment_size", "server_encoding", "hba_file")
    query = "SELECT current_setting('server_version_num')::int / 10000, " + ", ".join(f"current_setting('{name}')" for name in names)
    expected = f"{version}|7MB|9min|on|4MB|LATIN1|/etc/postgresql/{version}/main/pg_hba.conf"
    assert [hosts.sql(name, query) for name in MEMBERS] == [expected, expected]
    (stanza,) = yaml.safe_load(hosts.run_on("pg2", "runuser -u postgres -- pgbackrest info --output=json"))
    assert (stanza["db"][-1]["version"], stanza["db"][-1]["id"]) == (str(version), stanza["backup"][-1]["database"]["id"])


def assert_preparation_stops_at(hosts: DebianHosts, cause: str) -> None:
    result = hosts.try_shell(manual_script(PREPARE, PAGE))
    assert (result.returncode != 0, cause in result.stdout) == (True, True), result.stdout
    drop_new_clusters(hosts)


def assert_obstacles_are_found_while_the_primary_serves(load: WriteLoad) -> None:
    hosts = load.hosts
    postmaster = hosts.run_on("pg1", POSTMASTER)
    with load.during("failed preparations", max_pause_s=2):
        hosts.sql("pg1", "SELECT pg_create_physical_replication_slot('archiver', true)")
        assert_preparation_stops_at(hosts, "would lose these replication slots: archiver")
        hosts.sql("pg1", "SELECT pg_drop_replication_slot('archiver')")
        configure(hosts, parameters={"vacuum_defer_cleanup_age": 0})
        assert_preparation_stops_at(hosts, 'unrecognized configuration parameter "vacuum_defer_cleanup_age"')
        for name in MEMBERS:
            hosts.run_on(name, "cd /usr/lib/postgresql/15/lib; cp auto_explain.so only_in_15.so")
        configure(hosts, parameters={"shared_preload_libraries": "only_in_15"})
        assert_preparation_stops_at(hosts, "only_in_15")
        configure(hosts)
        hosts.run_on("pg2", f"dpkg -i /{SPARE_PACKAGES}/pgbackrest_2.45*.deb")
        assert_preparation_stops_at(hosts, "pgBackRest 2.45 on pg2")
        hosts.run_on("pg2", f"dpkg -i /{SPARE_PACKAGES}/pgbackrest_2.5*.deb")
    assert hosts.run_on("pg1", POSTMASTER) == postmaster


def assert_failure_of_pg_upgrade_resumes_the_old_version(load: WriteLoad) -> None:
    hosts = load.hosts
    hosts.shell(manual_script(PREPARE, PAGE))
    hosts.sql("pg1", "CREATE TABLE unsupported (name regproc)")
    hosts.retry_on("pg1", HEALTHY)
    with without_errors(load, "failure of pg_upgrade"):
        result = hosts.try_shell(manual_script(PERFORM, PAGE))
        assert (result.returncode != 0, "tables_using_reg" in result.stdout) == (True, True), result.stdout
    assert_version(hosts, 15)
    hosts.sql(leader(hosts, "pg1"), "DROP TABLE unsupported")
    drop_new_clusters(hosts)


def assert_going_back_before_the_recovery_loses_nothing(load: WriteLoad) -> None:
    hosts = load.hosts
    if leader(hosts, "pg1") != "pg1":
        hosts.run_on("pg1", "quorate switchover pg-main --to pg1 --yes")
    hosts.shell(manual_script(PREPARE, PAGE))
    hosts.retry_on("pg1", HEALTHY)
    with without_errors(load, "interrupted upgrade, and the way back"):
        hosts.shell(manual_script(PERFORM, PAGE).partition("ssh pg1 quorate recover")[0])
        hosts.shell(manual_script(GO_BACK, PAGE))
    assert_version(hosts, 15)


def test_a_major_upgrade_that_fails_leaves_the_old_version_with_every_row(debian_tree: Path, package: Path, tmp_path: Path) -> None:
    with group_with_backups_and_pgbouncer(debian_tree, package, tmp_path) as load:
        assert_failure_of_pg_upgrade_resumes_the_old_version(load)
        assert_going_back_before_the_recovery_loses_nothing(load)


def test_a_major_upgrade_is_checked_performed_and_taken_back(debian_tree: Path, package: Path, tmp_path: Path) -> None:
    with group_with_backups_and_pgbouncer(debian_tree, package, tmp_path) as load:
        assert_obstacles_are_found_while_the_primary_serves(load)
        began_ns, ended_ns = upgrade(load)
        assert_going_back_loses_only_the_writes_of_the_new_version(load, began_ns, ended_ns)


def upgrade(load: WriteLoad) -> tuple[int, int]:
    """Upgrade the group, and return when the script began and ended."""
    hosts = load.hosts
    hosts.shell(manual_script(PREPARE, PAGE))
    hosts.retry_on("pg1", HEALTHY)
    size = hosts.sql("pg1", "SELECT pg_size_pretty(pg_database_size('postgres'))")
    with without_errors(load, f"major upgrade of {size}"):
        began_ns = now_ns()
        hosts.shell(manual_script(PERFORM, PAGE))
        ended_ns = now_ns()
        print(f"load average {os.getloadavg()[0]:.1f}")  # noqa: T201
    assert_version(hosts, 17)
    return began_ns, ended_ns


def assert_going_back_loses_only_the_writes_of_the_new_version(load: WriteLoad, began_ns: int, ended_ns: int) -> None:
    hosts = load.hosts
    with hosts.pager.outage(MAJOR_UPGRADE), load.during("the way back"):
        hosts.shell(manual_script(GO_BACK, PAGE))
        load.wait_until_ready()
    assert_version(hosts, 15)
    acknowledged = load.acknowledged()
    present = set(map(int, hosts.sql("pg1", "TABLE lab_ledger").split()))
    lost = [row for row in acknowledged if row.row_id not in present]
    assert began_ns < lost[0].at_ns < ended_ns
    hosts.run_on("pg1", "pg_conftool 17 main set port 5433 && pg_ctlcluster 17 main start -o '-c archive_mode=off'")
    assert {row.row_id for row in lost} <= set(map(int, hosts.sql("pg1", "TABLE lab_ledger", port=5433).split()))
