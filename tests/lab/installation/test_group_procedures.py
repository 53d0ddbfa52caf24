"""Runs the manual's procedures that rename and remove a group, on Debian hosts under a write load."""

from pathlib import Path

import pytest

from tests.lab.installation.debian.group import HEALTHY, POSTMASTER, status, three_hosts
from tests.lab.installation.debian.load import MAX_PAUSE_S, write_load
from tests.lab.installation.debian.manual import manual_script
from tests.lab.measurement import measures
from tests.plugins.left_out import require_part

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]
PAGE = "maintenance.md"
STORED_GROUPS = """ls /var/lib/quorate/pg2/groups | cut -d. -f1 | sort -u
quorate coordinator run consul kv get -keys "$(cat /etc/quorate/coordinator.prefix)/" | cut -d / -f 3- | grep -v ^_ || true"""


def test_group_is_renamed_and_then_removed(package: Path, tmp_path: Path) -> None:
    with three_hosts(package, require_part("Debian 12")) as hosts, write_load(hosts, tmp_path) as load:
        postmaster = hosts.run_on("pg2", POSTMASTER)
        load.run_procedure("Rename a group", PAGE, group="orders")
        assert hosts.run_on("pg2", STORED_GROUPS).split() == ["orders", "orders/"]

        with load.during("Remove a group", MAX_PAUSE_S):
            hosts.shell(manual_script("Remove a group", PAGE).replace("pg-main", "orders"))
            load.wait_until_ready()
        assert [status(hosts, name).groups for name in hosts.running()] == [()] * 3
        assert (hosts.run_on("pg2", POSTMASTER), hosts.run_on("pg2", STORED_GROUPS)) == (postmaster, "")

        hosts.reboot("pg2")
        hosts.retry_on("pg2", "runuser -u postgres -- psql -Atc 'SELECT state FROM pg_stat_replication' | grep -x streaming")
        hosts.retry_on("pg2", HEALTHY)
        hosts.sql("pg2", "INSERT INTO lab_ledger VALUES (-1)")
        assert measures.lost_rows(load.acknowledged(), frozenset(map(int, hosts.sql("pg2", "TABLE lab_ledger").split()))) == []
