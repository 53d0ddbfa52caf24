"""Follows docs/tutorial.md on three Debian hosts with a real systemd."""

import re
import shlex
from pathlib import Path

import pytest

from tests.lab.installation.debian.group import THREE_HOSTS, install_etcd, status
from tests.lab.installation.debian.hosts import DebianHosts, debian_hosts
from tests.lab.installation.debian.pager import URL
from tests.lab.network import ROOT
from tests.plugins.left_out import require_part
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]

HAS_NO_FINDINGS = "python3 -c 'import json, sys; sys.exit(json.load(sys.stdin)[\"findings\"] or None)'"


def follow(hosts: DebianHosts, heading: str, coordinator: str = "etcd") -> None:
    """Run the scripts of one section, each where its first line says."""
    page = (ROOT / "docs/tutorial.md").read_text()
    if coordinator == "consul":
        page = page.replace("--etcd-config /etc/quorate/etcd", "--consul-config /etc/quorate/consul.hcl")
    section = page.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    scripts = re.findall(r"^```sh\n# on ([^\n]+)\n(.*?)^```", section, re.DOTALL | re.MULTILINE)
    assert len(scripts) == section.count("```sh") > 0
    for places, script in scripts:
        if places == "your workstation":
            hosts.shell(f"set -eu\n{script}")
            continue
        for host in places.split(", "):
            hosts.run_on(host, f"set -eu\nWEBHOOK={URL}\n{script}")


@pytest.mark.parametrize("coordinator", [pytest.param("etcd", marks=pytest.mark.smoke), "consul"])
def test_a_monitored_host_becomes_a_group_that_keeps_its_rows_and_its_channel(coordinator: str, package: Path) -> None:
    def notified() -> set[tuple[str, str]]:
        return {
            (notice.split()[0], subject)
            for sent in hosts.pager.notifications()
            for notice, subject in zip(sent.notices, sent.subjects, strict=True)
        }

    with debian_hosts({"pg1": 11, "pg2": 12, "edge1": 13}, require_part("Debian 12")) as hosts:
        hosts.run_on("edge1", "apt-get -y -q purge 'postgresql*' && userdel postgres")
        for name in ("pg1", "pg2", "edge1"):
            hosts.shell(f"scp {package} {name}:/tmp/quorate.deb")
        hosts.sql("pg1", "CREATE TABLE orders AS SELECT 42")
        for heading in ("Monitor one host", "Get paged"):
            follow(hosts, heading)
        with hosts.pager.outage("the tutorial stops Postgres to show a page"):
            follow(hosts, "See a failure")
            eventually(lambda: ("check.changed", "db") in notified(), 60, "the failure has paged")
        for name in THREE_HOSTS if coordinator == "etcd" else ():
            install_etcd(hosts, name)
        for heading in ("Prepare the hosts", "Admit the application", "Create the group", "Fail over"):
            follow(hosts, heading, coordinator)
        eventually(lambda: ("leader.changed", "pg-main") in notified(), 120, "the failover is notified")
        assert [hosts.sql(name, "SELECT *, pg_is_in_recovery() FROM orders") for name in ("pg1", "pg2")] == ["42|f", "42|t"]
        assert "192.0.2.100" in hosts.run_on("pg1", "ip address")
        for name in ("pg1", "pg2", "edge1"):
            hosts.retry_on(name, f"quorate status pg-main --output json | {HAS_NO_FINDINGS}")
            assert "precondition.changed" not in hosts.run_on(name, "journalctl -u quorate-agent -o cat")
        assert_package_restarts_only_an_agent_that_would_start(hosts)
        assert_debians_reload_revokes_a_login(hosts)


def assert_debians_reload_revokes_a_login(hosts: DebianHosts) -> None:
    def logins() -> list[int]:
        login = "PGPASSWORD=$(cat /etc/quorate/shop.password) psql -h 192.0.2.{} -U shop -c SELECT"
        return [hosts.try_shell(shlex.join(("ssh", "pg1", login.format(number)))).returncode for number in (11, 12)]

    def unloaded() -> set[str]:
        return {finding.node for finding in status(hosts, "edge1").groups[0].findings if finding.name == "postgres_files_loaded"}

    for name in ("pg1", "pg2"):
        hosts.run_on(name, "sed -i '/^host shop/s/scram-sha-256/reject/' /etc/postgresql/15/main/pg_hba.conf")
    eventually(lambda: unloaded() == {"pg1", "pg2"})
    assert logins() == [0, 0]
    for name in ("pg1", "pg2"):
        hosts.run_on(name, "systemctl reload postgresql")
    eventually(lambda: logins() == [2, 2])
    eventually(lambda: not unloaded())


def assert_package_restarts_only_an_agent_that_would_start(hosts: DebianHosts) -> None:
    main_pid = "systemctl show --property=MainPID --value quorate-agent"
    before = hosts.run_on("pg1", main_pid)
    hosts.run_on("pg1", "echo 'misspelt: 1' >> /etc/quorate/quorate.yaml; dpkg-reconfigure quorate")
    assert hosts.run_on("pg1", main_pid) == before
    hosts.run_on("pg1", "sed -i /^misspelt:/d /etc/quorate/quorate.yaml; dpkg-reconfigure quorate")
    assert hosts.run_on("pg1", main_pid) not in (before, "0")
