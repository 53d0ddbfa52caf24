"""Does the routine work of docs/operations.md on Debian hosts, at the pace of a person. The hosts' pager judges it."""

import json
import shlex
from pathlib import Path

import pytest

from tests.lab.installation.debian.group import GROUP, HEALTHY, leader, three_hosts
from tests.lab.installation.debian.hosts import DebianHosts
from tests.lab.installation.debian.load import write_load
from tests.lab.measurement.planned_work import HARMFUL_ADVICE
from tests.plugins.left_out import require_part
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]

WATCH_STATUS = """
import time, urllib.request
headers = {"Authorization": "Bearer " + open("/etc/quorate/operator.token").read().strip()}
request = urllib.request.Request("http://192.0.2.13:8480/api/v1/status", headers=headers)
while True:
    with open("/mnt/statuses", "ab") as file:
        file.write(urllib.request.urlopen(request).read().replace(b"\\n", b"") + b"\\n")
    time.sleep(0.2)
"""
WRITE_160_MIB_OF_WAL = "DO $$ BEGIN FOR i IN 1..10 LOOP PERFORM pg_logical_emit_message(false, '', ''), pg_switch_wal(); END LOOP; END $$"


def advice_in_status(hosts: DebianHosts) -> set[str]:
    """Return every cause and action that the witness has shown. Most last too briefly for a notification."""
    documents = [json.loads(line) for line in (hosts.shared_dir / "statuses").read_text().split("\n")[:-1]]
    verdicts = [group["verdict"] for document in documents for group in document["groups"]]
    steps = {f"{each['why']}. {step['words']}: {step['command']}" for each in verdicts for step in (each["step"], each["alternative"])}
    return steps | {check["sentence"] for document in documents for node in document["others"] for check in node["checks"]}


def test_reboots_a_rolling_restart_and_a_switchover_disturb_nobody(package: Path, tmp_path: Path) -> None:
    with three_hosts(package, require_part("Debian 12")) as hosts, write_load(hosts, tmp_path) as load:
        hosts.run_on("edge1", f"systemd-run --unit=watch -p Restart=always /opt/quorate/bin/python3 -c {shlex.quote(WATCH_STATUS)}")
        hosts.power_off("pg1")
        hosts.sql("pg2", WRITE_160_MIB_OF_WAL)
        eventually(lambda: any("group.at_risk began" in sent.notices for sent in hosts.pager.notifications()), what="it is missed")
        hosts.power_on("pg1")
        hosts.retry_on("edge1", HEALTHY)
        hosts.reboot("pg2")
        hosts.retry_on("edge1", HEALTHY)
        assert leader(hosts, "edge1") == "pg1"
        for command in (f"restart {GROUP} --all", f"switchover {GROUP}"):
            hosts.run_on("pg1", f"quorate {command} --yes")
            hosts.retry_on("edge1", HEALTHY)
        load.assert_no_row_is_lost()
        advice = advice_in_status(hosts)
        assert any("pg1 is unreachable" in line for line in advice)
        assert sorted(filter(HARMFUL_ADVICE.search, advice)) == []
