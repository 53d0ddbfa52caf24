"""Tests of alerts and remediations with a real Alertmanager."""

import json
import re
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import aiohttp
import pytest
import yaml

from agent.configuration.sections.remediations import Alerts
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.remediation_runs import KEY_PREFIX, StoredRun, parse_runs
from agent.coordination.watch import WAIT_TIMEOUT_S
from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.monitoring.alertmanagers import OpenAlerts, fetch_open_alerts
from agent.policies.matchers import match_all, parse_matcher
from agent.policies.remediation import Verdict
from agent.toolkit.clock import SystemClock
from tests.plugins.left_out import require_part
from tests.polling import eventually, eventually_async
from tests.servers.alertmanager import Alertmanager
from tests.servers.prometheus import Prometheus
from tests.servers.static_http import answering_http

pytestmark = pytest.mark.extended

NODES = ("n1", "n2", "n3")
READY_TIMEOUT_S = 60.0
SHOP = {"alertname": "ShopDown"}
DISK = {"alertname": "DiskFull", "instance": "pg1"}
UNREACHABLE_URL = "http://127.0.0.1:9"


async def test_firing_and_silenced_alerts_are_read_from_alertmanager() -> None:
    with Alertmanager(require_part("Alertmanager")) as alertmanager:
        alertmanager.start()
        for labels in (SHOP, DISK):
            alertmanager.post_alert(labels)
        urls = (UNREACHABLE_URL, alertmanager.url)
        await eventually_async(lambda: _has_open_alerts(urls, OpenAlerts((DISK, SHOP))))
        alertmanager.silence("ShopDown")
        await eventually_async(lambda: _has_open_alerts(urls, OpenAlerts((DISK,), (SHOP,))))
        alertmanager.post_alert(DISK, is_resolved=True)
        await eventually_async(lambda: _has_open_alerts(urls, OpenAlerts((), (SHOP,))))
    assert (await fetch_open_alerts(Alerts(alertmanagers=urls), [[]]))[0] is None


async def test_filter_drops_unrelated_alerts_and_keeps_all_matching_ones() -> None:
    special_characters = {"alertname": 'Disk "a", b\\ \u00e4\n(c)', "severity": "page"}
    remediations = [
        ["alertname=ShopDown", "team!=db"],
        ["alertname=~Disk.*|Other", "instance=~pg\\d"],
        [f"alertname={json.dumps(special_characters['alertname'], ensure_ascii=False)}", "severity=~page|", "team="],
        ["severity=~critical|page"],
    ]
    matchers = [[parse_matcher(text) for text in matcher_set] for matcher_set in remediations]
    with Alertmanager(require_part("Alertmanager")) as alertmanager:
        alertmanager.start()
        for labels in (SHOP, DISK, special_characters, *({"alertname": f"Noise{number}", "text": "x" * (1 << 20)} for number in range(5))):
            alertmanager.post_alert(labels)
        settings = Alerts(alertmanagers=(alertmanager.url,))
        for selection in (matchers, *([matcher_set] for matcher_set in matchers)):
            open_alerts, failures = await fetch_open_alerts(settings, selection)
            assert open_alerts is not None, failures
            expected = [
                labels for labels in (SHOP, DISK, special_characters) if any(match_all(matcher_set, labels) for matcher_set in selection)
            ]
            assert expected
            assert [labels for labels in expected if labels not in open_alerts.firing] == []
        assert (await fetch_open_alerts(settings, [[]]))[0] is None


@pytest.mark.parametrize("severity", ["warning", "critical"])
@pytest.mark.parametrize(
    "existing", ["route: {receiver: pager}\nreceivers: [{name: pager}]", "alerts/alertmanager.yml"], ids=["plain", "ours"]
)
def test_documented_route_does_not_divert_alerts_from_other_receivers(tmp_path: Path, existing: str, severity: str) -> None:
    amtool = require_part("Alertmanager").with_name("amtool")
    root = Path(__file__).parents[3]

    def receivers(configuration: object) -> list[str]:
        (tmp_path / "am.yml").write_text(json.dumps(configuration))
        command = (amtool, "config", "routes", "test", f"--config.file={tmp_path}/am.yml", f"severity={severity}")
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout.strip().split(",")

    merged = yaml.safe_load((root / existing).read_text() if existing.endswith(".yml") else existing)
    before = receivers(merged)
    (example,) = re.findall(r"(?s)```yaml\n(route:.*?)```", (root / "docs/remediations.md").read_text())
    added = yaml.safe_load(example)
    assert receivers(added) == ["quorate", "team"], "the example is a complete file"
    first, *last = added["route"]["routes"]
    merged["route"]["routes"] = [first, *merged["route"].get("routes", ()), *last]
    merged["receivers"] += added["receivers"]
    assert receivers(merged) == ["quorate", *before]


def test_shipped_alertmanager_configuration_groups_and_inhibits_alerts() -> None:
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
        "no agents": {"alertname": "QuorateNoAgents", "severity": "critical"},
        "their checks": {"alertname": "QuorateChecksNotRun", "instance": "pg1", "severity": "critical"},
        "their group": {"alertname": "QuorateGroupSilent", "group": "near", "severity": "critical"},
        "its outage": {"alertname": "QuorateNoWrites", "group": "far", "severity": "critical"},
    }
    expected = [
        *(("by-day", names) for names in (["degraded"], ["inodes"], ["lag"], ["pg2", "pg3"])),
        ("for-information", ["slower"]),
        *(("on-call", names) for names in (["site"], ["their group"], ["urgent"])),
    ]
    with Alertmanager(require_part("Alertmanager")) as alertmanager:
        alertmanager.start_with(Path(__file__).parents[3] / "alerts/alertmanager.yml")
        for name, labels in alerts.items():
            alertmanager.post_alert(labels | {"name": name})

        def notifications() -> list[tuple[str, list[str]]]:
            groups = json.loads(alertmanager.request("/api/v2/alerts/groups?inhibited=false"))
            return sorted((group["receiver"]["name"], sorted(alert["labels"]["name"] for alert in group["alerts"])) for group in groups)

        eventually(lambda: notifications() == expected)


async def _has_open_alerts(urls: tuple[str, ...], expected: OpenAlerts) -> bool:
    open_alerts, _ = await fetch_open_alerts(Alerts(alertmanagers=urls), [[]])
    return open_alerts is not None and (_sorted(open_alerts.firing), _sorted(open_alerts.suppressed)) == (
        list(expected.firing),
        list(expected.suppressed),
    )


def _sorted(labels: tuple[object, ...]) -> list[object]:
    return sorted(labels, key=json.dumps)


@dataclass
class Deployment:
    """Three agents and an Alertmanager that notifies one of them. The check `job` passes while the file `healthy` exists."""

    directory: Path
    alertmanager: Alertmanager
    store: LocalCoordinator
    supervisor: Supervisor
    api: Mapping[str, str]

    async def runs(self) -> list[StoredRun]:
        return [entry.run for entry in parse_runs(await self.store.read(KEY_PREFIX, 5)).values()]

    async def finished_run(self) -> StoredRun | None:
        return next((run for run in await self.runs() if run.end is not None), None)

    async def waits_for(self, text: str) -> None:
        async def is_shown() -> bool:
            status = await client.fetch_status(self.api["n3"])
            return status is not None and any(text in run.sentence for run in status.remediations.open)

        await eventually_async(is_shown, what=text)

    @property
    def steps(self) -> list[str]:
        """Return the steps that have run, in order."""
        file = self.directory / "steps"
        return file.read_text().split() if file.exists() else []

    async def fetches(self, times: int) -> None:
        """Wait until each agent could have fetched the alerts this often."""
        due_s = time.monotonic() + times * WAIT_TIMEOUT_S
        await eventually_async(lambda: time.monotonic() > due_s)

    def opened_runs(self) -> int:
        return sum(self.log_of(node).count('"remediation.called"') for node in NODES)

    async def send_webhook(self) -> None:
        body = {"version": "4", "alerts": [{"status": "firing", "labels": {"alertname": "JobDown"}}]}
        async with aiohttp.request("POST", f"http://{self.api['n1']}/api/v1/alerts", json=body, raise_for_status=True):
            pass

    def command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "agent", *arguments, "--config", str(self.directory / "quorate.yaml"), "--node", "n1"]
        return subprocess.run(command, check=False, capture_output=True, text=True, timeout=READY_TIMEOUT_S)

    def log_of(self, node: str) -> str:
        return (self.directory / f"{node}.log").read_text()


@asynccontextmanager
async def running_deployment(
    directory: Path, *, fires: bool = True, has_webhook: bool = True, **remediation: object
) -> AsyncIterator[Deployment]:
    """Run a deployment with a two-step remediation whose second step fixes the fault.

    `remediation` overrides its settings. With `fires`, the alert is firing from the start. Without `has_webhook`, the receiver is wrong.
    """
    api = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    first = f"echo one >> {directory}/steps"
    second = f"echo two >> {directory}/steps; touch {directory}/healthy"
    defaults = {
        "matchers": ["alertname=JobDown"],
        "node": "n2",
        "confirm": {"job": 2},
        "steps": [{"command": {"run": ["/bin/sh", "-c", script]}} for script in (first, second)],
        "settle": "4s",
        "mode": "act",
    }
    with Alertmanager(require_part("Alertmanager")) as alertmanager:
        tree = {
            "state_dir": str(directory / "state"),
            "coordination": {"local": {"path": str(directory / "store.sqlite")}},
            "nodes": {node: {"api": address} for node, address in api.items()},
            "defaults": {"every": "200ms", "rise": 1, "fall": 1},
            "checks": {"job": {"type": "exec", "command": ["/bin/sh", "-c", f"test -e {directory}/healthy || exit 2"]}},
            "alerts": {"alertmanagers": [alertmanager.url]},
            "remediations": {"job-down": defaults | remediation},
        }
        (directory / "quorate.yaml").write_text(yaml.safe_dump(tree))
        deployment = Deployment(
            directory, alertmanager, await LocalCoordinator.open(directory / "store.sqlite", SystemClock()), Supervisor(), api
        )
        for node in NODES:
            command = [sys.executable, "-m", "agent", "agent", "--config", str(directory / "quorate.yaml"), "--node", node]
            deployment.supervisor.start(Program(node, command, directory / f"{node}.log"))
        try:
            for address in api.values():
                await eventually_async(partial(client.fetch_status, address), READY_TIMEOUT_S, "the agents answer")
            alertmanager.start(f"http://{api['n1']}/api/v1/{'alerts' if has_webhook else 'misspelt'}")
            if fires:
                alertmanager.post_alert({"alertname": "JobDown"})
            yield deployment
        finally:
            await deployment.supervisor.close()
            await deployment.store.close()


async def test_alert_sent_by_two_alertmanagers_is_remediated_once(tmp_path: Path) -> None:
    """The Alertmanagers are not clustered, and each notifies a different agent."""
    async with running_deployment(tmp_path, fires=False) as deployment:
        with Alertmanager(require_part("Alertmanager")) as second, Prometheus(require_part("Prometheus")) as prometheus:
            second.start(f"http://{deployment.api['n3']}/api/v1/alerts")
            rules = {"JobDown": 'max by (check) (quorate_check_status{check="job", state="unhealthy"}) == 1'}
            urls = [server.url.removeprefix("http://") for server in (deployment.alertmanager, second)]
            prometheus.start(list(deployment.api.values()), rules, urls)
            run = await eventually_async(deployment.finished_run, READY_TIMEOUT_S)
            assert run is not None
            assert (run.end, run.next_step, [past.helped for past in run.past]) == (Verdict.HELPED, 2, [True])
            assert deployment.steps == ["one", "two"]
            assert "remediation.step" not in deployment.log_of("n1") + deployment.log_of("n3"), "the node itself acts"
            lines = [json.loads(line) for line in deployment.log_of("n2").splitlines() if "remediation." in line]
            last = next(line for line in reversed(lines) if line["event"] == "remediation.step")
            assert all(part in last["sentence"] for part in ("/bin/sh succeeded", "JobDown"))
            assert last["fields"]["why"].startswith("job is unhealthy as seen by n1, n")
            assert (last["fields"]["remediation"], last["fields"]["node"], last["fields"]["step"]) == ("job-down", "n2", 2)


async def test_dry_run_reports_the_step_without_running_it(tmp_path: Path) -> None:
    async with running_deployment(tmp_path, mode="dry_run") as deployment:
        run = await eventually_async(deployment.finished_run, READY_TIMEOUT_S)
        assert run is not None
        assert (run.end, run.sentence, run.past) == (Verdict.DRY_RUN, "would run /bin/sh now, but the mode is dry_run", ())
        assert deployment.steps == []


async def test_alert_is_remediated_although_its_webhook_fails(tmp_path: Path) -> None:
    async with running_deployment(tmp_path, has_webhook=False) as deployment:
        run = await eventually_async(deployment.finished_run, READY_TIMEOUT_S)
        assert (run.end, deployment.steps, deployment.opened_runs()) == (Verdict.HELPED, ["one", "two"], 1)


async def test_alert_gets_one_run_each_time_it_fires_whichever_way_it_arrives(tmp_path: Path) -> None:
    async with running_deployment(tmp_path, has_webhook=False, mode="dry_run") as deployment:
        await eventually_async(deployment.finished_run, READY_TIMEOUT_S)
        await deployment.send_webhook()
        await deployment.fetches(2)
        assert deployment.opened_runs() == 1
        deployment.alertmanager.post_alert({"alertname": "JobDown"}, is_resolved=True)
        await deployment.fetches(2)
        deployment.alertmanager.post_alert({"alertname": "JobDown"})
        await eventually_async(lambda: deployment.opened_runs() == 2)


async def test_silenced_and_inhibited_alerts_open_no_run(tmp_path: Path) -> None:
    inhibition = {"source_matchers": ["alertname=Work"], "target_matchers": ["alertname=JobSlow"]}
    file = tmp_path / "alertmanager.yml"
    file.write_text(json.dumps({"route": {"receiver": "none"}, "receivers": [{"name": "none"}], "inhibit_rules": [inhibition]}))
    async with running_deployment(tmp_path, fires=False, matchers=["alertname=~JobDown|JobSlow"]) as deployment:
        alertmanager = deployment.alertmanager
        alertmanager.kill()
        alertmanager.start_with(file)
        alertmanager.silence("JobDown")
        for name in ("Work", "JobDown", "JobSlow"):
            alertmanager.post_alert({"alertname": name})
        await deployment.fetches(2)
        assert await deployment.runs() == []
        for name in ("JobDown", "Work"):
            alertmanager.post_alert({"alertname": name}, is_resolved=True)
        await eventually_async(lambda: deployment.steps)


FAILING_STEP = {"command": {"run": ["/bin/sh", "-c", "echo no such unit >&2; exit 3"]}}


async def test_failed_step_gets_no_credit_and_its_error_outlasts_the_next_run(tmp_path: Path) -> None:
    async def has_ended_as(verdict: Verdict) -> bool:
        return [run.end for run in await deployment.runs()] == [verdict]

    async with running_deployment(tmp_path, steps=[FAILING_STEP], cooldown="1s", settle="15s") as deployment:
        await deployment.waits_for("take effect")
        (tmp_path / "healthy").touch()
        assert (await eventually_async(deployment.finished_run)).end is Verdict.OVER
        assert re.search(r"step failed: .*no step succeeded.*no such unit", deployment.command("remediation", "list").stdout)
        (tmp_path / "healthy").unlink()
        await eventually_async(partial(has_ended_as, Verdict.GIVE_UP))
        latest, earlier = deployment.command("remediation", "list").stdout.splitlines()
        assert re.search(r"gave up: no step fixed the problem; step 1 \(run /bin/sh\).*no such unit", latest)
        assert re.search(r"earlier.*no step succeeded.*no such unit", earlier)


async def test_run_ends_with_its_remediation(tmp_path: Path) -> None:
    async with running_deployment(tmp_path, mode="ask") as deployment:
        await deployment.waits_for("approval")
        (run,) = await deployment.runs()
        tree = yaml.safe_load((tmp_path / "quorate.yaml").read_text())
        del tree["remediations"]
        (tmp_path / "quorate.yaml").write_text(yaml.safe_dump(tree))
        assert all(deployment.supervisor.send_signal(node, signal.SIGHUP) for node in NODES)
        await eventually_async(deployment.finished_run, READY_TIMEOUT_S)
        refusal = deployment.command("remediation", "approve", run.identity)
        assert (refusal.returncode, "no longer configured" in refusal.stderr) == (1, True)


async def test_run_outlasts_a_silence_and_a_restart_of_alertmanager(tmp_path: Path) -> None:
    async def is_named() -> bool:
        results = (await client.fetch_status(deployment.api["n1"])).preconditions
        return ("alertmanager_access", alertmanager.url, "failed") in [(result.name, result.subject, result.state) for result in results]

    (tmp_path / "healthy").touch()
    async with running_deployment(tmp_path) as deployment:
        alertmanager = deployment.alertmanager
        await deployment.waits_for("too few nodes")
        (opened,) = await deployment.runs()
        alertmanager.silence("JobDown", 12)
        await deployment.waits_for("silenced")
        (tmp_path / "healthy").unlink()
        await eventually_async(lambda: deployment.steps)
        alertmanager.kill()
        await deployment.waits_for(alertmanager.url)
        await eventually_async(is_named)
        alertmanager.start()
        await deployment.waits_for("restarted")
        assert deployment.steps == ["one"]
        alertmanager.post_alert({"alertname": "JobDown"})
        run = await eventually_async(deployment.finished_run)
        assert (run.identity, run.end, deployment.steps) == (opened.identity, Verdict.HELPED, ["one", "two"])


async def test_run_that_was_held_for_several_hosts_starts_when_one_is_left(tmp_path: Path) -> None:
    async with running_deployment(tmp_path, fires=False, node="{instance}") as deployment:
        ours, other = ({"alertname": "JobDown", "instance": node} for node in ("n2", "n3"))
        deployment.alertmanager.request("/api/v2/alerts", [{"labels": ours}, {"labels": other}])
        await eventually_async(lambda: all("remediation.held" in deployment.log_of(node) for node in ("n2", "n3")))
        await deployment.waits_for("firing for 2 nodes")
        assert (deployment.steps, await deployment.finished_run()) == ([], None)
        deployment.alertmanager.post_alert(other, is_resolved=True)
        await eventually_async(lambda: deployment.steps == ["one", "two"])
        assert (deployment.log_of("n2").count("remediation.held"), deployment.log_of("n3").count("remediation.step")) == (1, 0)


async def test_relapse_needs_no_webhook_and_a_late_webhook_does_not_replace_the_fix(tmp_path: Path) -> None:
    step = {"command": {"run": ["/bin/sh", "-c", f"echo fix >> {tmp_path}/steps; touch {tmp_path}/healthy"]}}
    async with running_deployment(tmp_path, steps=[step], cooldown="30s") as deployment:
        await eventually_async(deployment.finished_run)
        (tmp_path / "healthy").unlink()
        await deployment.waits_for("cooldown")
        fixed = await eventually_async(deployment.finished_run)
        assert (fixed.end, deployment.steps) == (Verdict.HELPED, ["fix", "fix"])

        deployment.alertmanager.post_alert({"alertname": "JobDown"}, is_resolved=True)
        await deployment.send_webhook()
        assert await eventually_async(deployment.finished_run) == fixed


async def test_unreachable_host_is_power_cycled_by_another_node(tmp_path: Path) -> None:
    async with answering_http(200, "{}") as switch:
        webhook_step = {"webhook": {"url": f"{switch}/{{node}}"}}
        async with running_deployment(
            tmp_path, confirm={"agent": "there"}, steps=[webhook_step], settle="30s"
        ) as deployment:  # long enough for an agent to start
            await eventually_async(deployment.runs, READY_TIMEOUT_S)
            assert await deployment.finished_run() is None, "the agent is still reachable"
            program = deployment.supervisor.programs["n2"]
            await deployment.supervisor.stop("n2", signal.SIGKILL)
            await eventually_async(lambda: "remediation.step" in deployment.log_of("n1"), READY_TIMEOUT_S)
            program.should_run = True
            deployment.supervisor.start(program)
            run = await eventually_async(deployment.finished_run, READY_TIMEOUT_S)
            assert run is not None
            assert (run.end, run.sentence) == (Verdict.HELPED, "agent is healthy again")


async def test_remediation_gives_up_on_a_node_that_freezes_during_its_step(tmp_path: Path) -> None:
    """The step counts although its outcome is unknown. Later steps on that node are skipped, and an operator must intervene."""
    slow = {
        "command": {"run": ["/bin/sh", "-c", f"echo slow >> {tmp_path}/steps; while kill -0 $PPID; do sleep 1; done"], "timeout": "15m"}
    }
    async with running_deployment(tmp_path, steps=[slow, {"command": {"run": ["/usr/bin/touch", f"{tmp_path}/healthy"]}}]) as deployment:
        await eventually_async(lambda: deployment.steps, READY_TIMEOUT_S)
        assert deployment.supervisor.send_signal("n2", signal.SIGSTOP)
        run = await eventually_async(deployment.finished_run, READY_TIMEOUT_S)
        assert run is not None
        assert (run.end, run.sentence, run.past[0].helped, deployment.steps) == (
            Verdict.GIVE_UP,
            "no step fixed the problem",
            False,
            ["slow"],
        )
        assert "because n2 is unreachable" in deployment.log_of("n1")
        deployment.supervisor.send_signal("n2", signal.SIGCONT)
