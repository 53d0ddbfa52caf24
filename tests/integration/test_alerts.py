"""Tests of alerts and remediations with a real Alertmanager."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
import yaml

from agent.configuration.remediations import Alerts
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.remediation_runs import KEY_PREFIX, StoredRun, parse_runs
from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.policies.matchers import match_all, parse_matcher
from agent.policies.remediation import Verdict
from agent.remediation.alertmanagers import OpenAlerts, fetch_open_alerts
from agent.toolkit.clock import SystemClock
from tests.plugins.left_out import require_part
from tests.polling import eventually, eventually_async
from tests.servers.alertmanager import Alertmanager
from tests.servers.http_answers import answering_http
from tests.servers.prometheus import Prometheus

NODES = ("n1", "n2", "n3")
READY_S = 60.0
SHOP = {"alertname": "ShopDown"}
DISK = {"alertname": "DiskFull", "instance": "pg1"}
NOBODY = "http://127.0.0.1:9"


async def test_a_real_one_says_what_fires_and_what_was_silenced() -> None:
    with Alertmanager(require_part("Alertmanager")) as alertmanager:
        alertmanager.start()
        for labels in (SHOP, DISK):
            alertmanager.tell(labels)
        asked = (NOBODY, alertmanager.url)
        await eventually_async(lambda: _says(asked, OpenAlerts((DISK, SHOP))))
        alertmanager.silence("ShopDown")
        await eventually_async(lambda: _says(asked, OpenAlerts((DISK,), (SHOP,))))
        alertmanager.tell(DISK, is_over=True)
        await eventually_async(lambda: _says(asked, OpenAlerts((), (SHOP,))))
    assert (await fetch_open_alerts(Alerts(alertmanagers=asked), [[]]))[0] is None


async def test_unrelated_alerts_are_filtered_out_and_no_matching_one_is() -> None:
    odd = {"alertname": 'Disk "a", b\\ \u00e4\n(c)', "severity": "page"}
    remediations = [
        ["alertname=ShopDown", "team!=db"],
        ["alertname=~Disk.*|Other", "instance=~pg\\d"],
        [f"alertname={json.dumps(odd['alertname'], ensure_ascii=False)}", "severity=~page|", "team="],
        ["severity=~critical|page"],
    ]
    matchers = [[parse_matcher(text) for text in each] for each in remediations]
    with Alertmanager(require_part("Alertmanager")) as alertmanager:
        alertmanager.start()
        for labels in (SHOP, DISK, odd, *({"alertname": f"Noise{number}", "text": "x" * (1 << 20)} for number in range(5))):
            alertmanager.tell(labels)
        settings = Alerts(alertmanagers=(alertmanager.url,))
        for asked in (matchers, *([each] for each in matchers)):
            found, failures = await fetch_open_alerts(settings, asked)
            assert found is not None, failures
            wanted = [labels for labels in (SHOP, DISK, odd) if any(match_all(each, labels) for each in asked)]
            assert wanted
            assert [labels for labels in wanted if labels not in found.firing] == []
        assert (await fetch_open_alerts(settings, [[]]))[0] is None


@pytest.mark.parametrize("severity", ["warning", "critical"])
@pytest.mark.parametrize(
    "existing", ["route: {receiver: pager}\nreceivers: [{name: pager}]", "alerts/alertmanager.yml"], ids=["plain", "ours"]
)
def test_the_route_in_the_manual_takes_no_alert_from_another_receiver(tmp_path: Path, existing: str, severity: str) -> None:
    amtool = require_part("Alertmanager").with_name("amtool")
    root = Path(__file__).parents[2]

    def receivers(configuration: object) -> list[str]:
        (tmp_path / "am.yml").write_text(json.dumps(configuration), encoding="utf-8")
        command = (amtool, "config", "routes", "test", f"--config.file={tmp_path}/am.yml", f"severity={severity}")
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout.strip().split(",")

    merged = yaml.safe_load((root / existing).read_text(encoding="utf-8") if existing.endswith(".yml") else existing)
    before = receivers(merged)
    (example,) = re.findall(r"(?s)```yaml\n(route:.*?)```", (root / "docs/remediations.md").read_text(encoding="utf-8"))
    added = yaml.safe_load(example)
    assert receivers(added) == ["quorate", "team"], "the example is a complete file"
    first, *last = added["route"]["routes"]
    merged["route"]["routes"] = [first, *merged["route"].get("routes", ()), *last]
    merged["receivers"] += added["receivers"]
    assert receivers(merged) == ["quorate", *before]


def test_the_shipped_configuration_routes_groups_and_inhibits() -> None:
    disk = {"alertname": "QuorateRunsOut", "check": "data", "resource": "disk"}
    alerts = {
        "urgent": disk | {"instance": "pg1", "within": "3h", "severity": "critical"},
        "inhibited": disk | {"instance": "pg1", "within": "18h", "severity": "warning"},
        "pg2": disk | {"instance": "pg2", "within": "18h", "severity": "warning"},
        "inhibited too": disk | {"instance": "pg2", "within": "2d", "severity": "warning"},
        "pg3": disk | {"instance": "pg3", "within": "2d", "severity": "warning"},
        "inodes": disk | {"instance": "pg1", "within": "2d", "severity": "warning", "resource": "inodes"},
        "degraded": {"alertname": "QuorateCheckDegraded", "check": "shop", "instance": "pg1", "severity": "warning"},
        "explained": {"alertname": "QuorateCheckSlower", "check": "shop", "instance": "pg1", "severity": "info"},
        "slower": {"alertname": "QuorateCheckSlower", "check": "shop", "instance": "pg2", "severity": "info"},
        "lag": {"alertname": "QuorateReplicationLag", "group": "main", "severity": "warning"},
        "site": {"alertname": "QuorateSiteLost", "group": "far", "severity": "critical"},
        "its outage": {"alertname": "QuorateNoWrites", "group": "far", "severity": "critical"},
    }
    expected = [
        *(("by-day", names) for names in (["degraded"], ["inodes"], ["lag"], ["pg2", "pg3"])),
        ("for-information", ["slower"]),
        *(("on-call", names) for names in (["site"], ["urgent"])),
    ]
    with Alertmanager(require_part("Alertmanager")) as alertmanager:
        alertmanager.start_with(Path(__file__).parents[2] / "alerts/alertmanager.yml")
        for name, labels in alerts.items():
            alertmanager.tell(labels | {"name": name})

        def notifications() -> list[tuple[str, list[str]]]:
            groups = json.loads(alertmanager.request("/api/v2/alerts/groups?inhibited=false"))
            return sorted((each["receiver"]["name"], sorted(alert["labels"]["name"] for alert in each["alerts"])) for each in groups)

        eventually(lambda: notifications() == expected)


async def _says(urls: tuple[str, ...], wanted: OpenAlerts) -> bool:
    found, _ = await fetch_open_alerts(Alerts(alertmanagers=urls), [[]])
    return found is not None and (_sorted(found.firing), _sorted(found.suppressed)) == (list(wanted.firing), list(wanted.suppressed))


def _sorted(labels: tuple[object, ...]) -> list[object]:
    return sorted(labels, key=json.dumps)


@dataclass
class Site:
    """Three agents and an Alertmanager that notifies one of them. The check `job` passes while the file `healthy` exists."""

    folder: Path
    alertmanager: Alertmanager
    store: LocalCoordinator
    supervisor: Supervisor
    api: Mapping[str, str]

    async def runs(self) -> list[StoredRun]:
        return [kept.run for kept in parse_runs(await self.store.read(KEY_PREFIX, 5)).values()]

    async def ended(self) -> StoredRun | None:
        return next((run for run in await self.runs() if run.end is not None), None)

    @property
    def steps(self) -> list[str]:
        """Return the steps that have run, in order."""
        file = self.folder / "steps"
        return file.read_text().split() if file.exists() else []

    def told(self, node: str) -> str:
        return (self.folder / f"{node}.log").read_text()


@asynccontextmanager
async def site(folder: Path, *, fires: bool = True, **remediation: object) -> AsyncIterator[Site]:
    """Run a deployment with a two-step remediation whose second step fixes the fault.

    `remediation` overrides its settings. With `fires`, the alert is firing from the start.
    """
    api = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    first = f"echo one >> {folder}/steps"
    second = f"echo two >> {folder}/steps; touch {folder}/healthy"
    given = {
        "matchers": ["alertname=JobDown"],
        "node": "n2",
        "confirm": {"job": 2},
        "steps": [{"command": {"run": ["/bin/sh", "-c", script]}} for script in (first, second)],
        "settle": "4s",
        "mode": "act",
    }
    with Alertmanager(require_part("Alertmanager")) as alertmanager:
        tree = {
            "state_dir": str(folder / "state"),
            "coordination": {"local": {"path": str(folder / "store.sqlite")}},
            "nodes": {node: {"api": address} for node, address in api.items()},
            "defaults": {"every": "200ms", "rise": 1, "fall": 1},
            "checks": {"job": {"type": "exec", "command": ["/bin/sh", "-c", f"test -e {folder}/healthy || exit 2"]}},
            "alerts": {"alertmanagers": [alertmanager.url]},
            "remediations": {"job-down": given | remediation},
        }
        (folder / "quorate.yaml").write_text(yaml.safe_dump(tree))
        one = Site(folder, alertmanager, await LocalCoordinator.open(folder / "store.sqlite", SystemClock()), Supervisor(), api)
        for node in NODES:
            command = [sys.executable, "-m", "agent", "agent", "--config", str(folder / "quorate.yaml"), "--node", node]
            one.supervisor.start(Program(node, command, folder / f"{node}.log"))
        try:
            for address in api.values():
                await eventually_async(partial(client.fetch_status, address), READY_S, "the agents answer")
            alertmanager.start(f"http://{api['n1']}/api/v1/alerts")
            if fires:
                alertmanager.tell({"alertname": "JobDown"})
            yield one
        finally:
            await one.supervisor.close()
            await one.store.close()


async def test_prometheus_and_two_alertmanagers_carry_a_fault_that_is_mended_once(tmp_path: Path) -> None:
    """The Alertmanagers are not clustered, and each notifies a different agent."""
    async with site(tmp_path, fires=False) as one:
        with Alertmanager(require_part("Alertmanager")) as second, Prometheus(require_part("Prometheus")) as prometheus:
            second.start(f"http://{one.api['n3']}/api/v1/alerts")
            rules = {"JobDown": 'max by (check) (quorate_check_status{check="job", state="unhealthy"}) == 1'}
            urls = [each.url.removeprefix("http://") for each in (one.alertmanager, second)]
            prometheus.start(list(one.api.values()), rules, urls)
            run = await eventually_async(one.ended, READY_S)
            assert run is not None
            assert (run.end, run.next_step, [past.helped for past in run.past]) == (Verdict.HELPED, 2, [True])
            assert one.steps == ["one", "two"]
            assert "remediation.step" not in one.told("n1") + one.told("n3"), "the node itself acts"
            lines = [json.loads(line) for line in one.told("n2").splitlines() if "remediation." in line]
            last = next(line for line in reversed(lines) if line["event"] == "remediation.step")
            assert all(part in last["sentence"] for part in ("/bin/sh succeeded", "JobDown"))
            assert last["fields"]["why"].startswith("job is unhealthy as seen by n1, n")
            assert (last["fields"]["remediation"], last["fields"]["node"], last["fields"]["step"]) == ("job-down", "n2", 2)


async def test_a_dry_run_tells_and_does_nothing(tmp_path: Path) -> None:
    async with site(tmp_path, mode="dry_run") as one:
        run = await eventually_async(one.ended, READY_S)
        assert run is not None
        assert (run.end, run.sentence, run.past) == (Verdict.DRY_RUN, "would run /bin/sh now, but the mode is dry_run", ())
        assert one.steps == []


async def test_what_the_checks_do_not_confirm_is_left_alone_and_a_silence_ends_it(tmp_path: Path) -> None:
    (tmp_path / "healthy").touch()
    async with site(tmp_path) as one:
        await eventually_async(one.runs, READY_S)
        await eventually_async(lambda: one.told("n2").count("check.changed") >= 1, READY_S)
        assert await one.ended() is None
        one.alertmanager.silence("JobDown")
        run = await eventually_async(one.ended, READY_S)
        assert run is not None
        assert (run.end, run.sentence, one.steps) == (Verdict.OVER, "the alert is silenced or inhibited", [])


async def test_a_host_that_says_nothing_any_more_has_its_power_switched_by_another_node(tmp_path: Path) -> None:
    async with answering_http(200, "{}") as switch:
        called = {"webhook": {"url": f"{switch}/{{node}}"}}
        async with site(tmp_path, confirm={"agent": "there"}, steps=[called], settle="30s") as one:  # long enough for an agent to start
            await eventually_async(one.runs, READY_S)
            assert await one.ended() is None, "the agent is still reachable"
            program = one.supervisor.programs["n2"]
            await one.supervisor.stop("n2", signal.SIGKILL)
            await eventually_async(lambda: "remediation.step" in one.told("n1"), READY_S)
            program.should_run = True
            one.supervisor.start(program)
            run = await eventually_async(one.ended, READY_S)
            assert run is not None
            assert (run.end, run.sentence) == (Verdict.HELPED, "agent is healthy again")


async def test_a_node_that_falls_silent_during_its_step_is_given_up(tmp_path: Path) -> None:
    """The step counts although its outcome is unknown. Later steps on that node are skipped, and an operator must intervene."""
    slow = {
        "command": {"run": ["/bin/sh", "-c", f"echo slow >> {tmp_path}/steps; while kill -0 $PPID; do sleep 1; done"], "timeout": "15m"}
    }
    async with site(tmp_path, steps=[slow, {"command": {"run": ["/usr/bin/touch", f"{tmp_path}/healthy"]}}]) as one:
        await eventually_async(lambda: one.steps, READY_S)
        assert one.supervisor.send_signal("n2", signal.SIGSTOP)
        run = await eventually_async(one.ended, READY_S)
        assert run is not None
        assert (run.end, run.sentence, run.past[0].helped, one.steps) == (Verdict.GIVE_UP, "no step fixed the problem", False, ["slow"])
        assert "because n2 is unreachable" in one.told("n1")
        one.supervisor.send_signal("n2", signal.SIGCONT)
