"""Tests cases that real agents hit too rarely for an integration test. tests/integration/monitoring/test_alerts.py covers the rest."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import structlog
from structlog.testing import capture_logs

from agent.configuration.loader import parse
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.remediation_runs import (
    KEY_PREFIX,
    PAUSE_KEY,
    StoredFix,
    StoredPastRun,
    StoredPause,
    StoredRun,
    parse_runs,
    run_key,
    write_operation,
)
from agent.coordination.values import encode
from agent.decision.event_kind import EventKind
from agent.decision.transaction import Operation, Verb
from agent.monitoring.context import SubsystemContext
from agent.monitoring.result_exchange import ResultExchange
from agent.monitoring.scheduler import Scheduler
from agent.monitoring.silences import Silences
from agent.operations.groups import GroupOperations
from agent.policies.remediation import RESEND_S, Verdict
from agent.remediation.remediations import Remediations
from agent.remediation.remediator import REPEAT_S, Remediator
from agent.reporting.events import EventLog
from checks.base import Result, Status
from tests.polling import eventually_async, holds_async
from tests.servers.static_http import answering_http
from tests.unit.agent.monitoring.test_gates import empty_history
from tests.unit.agent.monitoring.test_scheduler import ScriptedCheck, scheduled
from tests.unit.agent.node_harness import ShiftedClock

FILE = """\
coordination: {{local: {{path: /c}}}}
nodes: {{n1: {{}}}}
checks:
  job: {{type: tcp, address: "127.0.0.1:1"}}
alerts: {{alertmanagers: ["{url}"], mode: {mode}}}
remediations:
  one: {{matchers: [alertname=Down], node: n1, confirm: {{job: there}}, steps: [{steps}], settle: 1ms}}
  two: {{matchers: [alertname=Down], node: n1, confirm: {{job: there}}, steps: [{steps}], settle: 1ms}}
"""
RUN = StoredRun("r1", "Down", 0.0)


@dataclass
class RemediatingNode:
    """A single node whose check finds its job down, and whose Alertmanager reports the same."""

    directory: Path
    clock: ShiftedClock
    store: LocalCoordinator
    audit: EventLog
    remediator: Remediator
    silences: Silences
    text: str = ""

    def reload(self, mode: str) -> None:
        self.remediator.reconfigure(parse(self.text.replace("mode: dry_run", f"mode: {mode}"), "f", {}))

    async def write(self, name: str, run: StoredRun, node: str = "n1") -> None:
        await self.store.transact((Operation(Verb.SET, run_key(name, node), value=encode(run)),), 5)

    async def run(self, name: str) -> StoredRun:
        return parse_runs(await self.store.read(KEY_PREFIX, 5))[name, "n1"].run

    async def has_ended(self, name: str) -> bool:
        return (await self.run(name)).end is not None

    def logged(self, kind: EventKind) -> list[str]:
        return [event.sentence for event in self.audit.recent() if event.kind is kind]


@asynccontextmanager
async def remediating_node(directory: Path, step: str, mode: str = "act", firing: str = "Down") -> AsyncIterator[RemediatingNode]:
    clock = ShiftedClock()
    store = await LocalCoordinator.open(directory / "s.sqlite", clock)
    scheduler = Scheduler(clock)
    audit = EventLog(clock, structlog.get_logger())
    results = ResultExchange("n1", clock, store, scheduler, empty_history())
    silences = Silences(clock, store, audit)
    remediator = Remediator(
        SubsystemContext("n1", clock, store, results, audit, directory), GroupOperations(clock, store, audit, {}, {}), silences
    )
    agent = RemediatingNode(directory, clock, store, audit, remediator, silences)
    for name in ("one", "two"):  # or the alert would open runs that the test has not written
        await agent.write(name, replace(RUN, identity=f"former {name}", end=Verdict.GIVE_UP))
    check = ScriptedCheck()
    check.result = Result(Status.UNHEALTHY, "nobody answers")
    await scheduler.reload([scheduled("job", check)])
    scheduler.start()
    alerts_json = json.dumps([{"labels": {"alertname": firing}, "status": {"state": "active"}}])
    async with answering_http(200, alerts_json) as url:
        steps = f'{{command: {{run: [/bin/sh, -c, "{step}"]}}}}'
        agent.text = FILE.format(url=url.removesuffix("/healthz"), steps=steps, mode=mode)
        configuration = parse(agent.text, "f", {})
        await results.reconfigure(configuration)
        silences.reconfigure(configuration)
        agent.remediator.reconfigure(configuration)
        try:
            yield agent
        finally:
            await agent.remediator.stop()
            await results.stop()
            await silences.stop()
            await scheduler.close()
            await store.close()


async def test_two_runs_never_execute_a_step_concurrently(tmp_path: Path) -> None:
    step = f"mkdir {tmp_path}/turn || touch {tmp_path}/both; sleep 0.3; rmdir {tmp_path}/turn"
    async with remediating_node(tmp_path, step) as agent:
        await agent.write("one", RUN)
        await agent.write("two", replace(RUN, identity="r2"))
        await agent.clock.advance_until(lambda: len(agent.logged(EventKind.REMEDIATION_STEP)) == 2)
        assert not (tmp_path / "both").exists()


async def test_step_started_before_an_agent_restart_counts_and_is_not_repeated(tmp_path: Path) -> None:
    async with remediating_node(tmp_path, f"touch {tmp_path}/done") as agent:
        await agent.write("one", replace(RUN, taken_by="n1", past=(StoredPastRun("r1", 0.0),)))
        await agent.clock.advance_until(lambda: agent.has_ended("one"))
        run = await agent.run("one")
        assert (run.end, run.next_step, run.past[0].helped) == (Verdict.GIVE_UP, 1, False)
        assert not (tmp_path / "done").exists()


async def test_approval_is_requested_once_and_the_step_runs_after_it(tmp_path: Path) -> None:
    async with remediating_node(tmp_path, f"touch {tmp_path}/done", "ask") as agent:
        await agent.write("one", RUN)
        await agent.clock.advance_until(lambda: agent.logged(EventKind.REMEDIATION_ASKS))
        stored = parse_runs(await agent.store.read(KEY_PREFIX, 5))["one", "n1"]
        await agent.store.transact((write_operation("one", "n1", replace(stored.run, approved_by="anna"), stored.index),), 5)
        await agent.clock.advance_until((tmp_path / "done").exists)
        assert agent.logged(EventKind.REMEDIATION_ASKS) == ["approval needed to run /bin/sh for n1 (remediation one, alert Down)"]


async def test_no_step_starts_while_remediations_are_paused(tmp_path: Path) -> None:
    async with remediating_node(tmp_path, f"touch {tmp_path}/done") as agent:
        pause = encode(StoredPause("anna", "storage work", 0.0))
        await agent.store.transact((Operation(Verb.SET, PAUSE_KEY, value=pause),), 5)
        await agent.write("one", RUN)
        await eventually_async(lambda: [run.identity for run in agent.remediator.status.open] == ["r1"], 30)
        agent.clock.shift_s += 1.0
        assert agent.remediator.status.paused == "anna: storage work"
        await holds_async(lambda: not (tmp_path / "done").exists(), 3.0, "no step runs during the pause")
        entry = (await agent.store.read(PAUSE_KEY, 5)).entries[PAUSE_KEY]
        await agent.store.transact((Operation(Verb.DELETE_CAS, PAUSE_KEY, index=entry.index),), 5)
        await agent.clock.advance_until((tmp_path / "done").exists)


async def test_past_runs_outside_every_budget_window_are_pruned(tmp_path: Path) -> None:
    """Otherwise a newly started agent would mistake last year's run for a recent one."""
    async with remediating_node(tmp_path, "true", firing="Other") as agent:
        await agent.write("one", replace(RUN, end=Verdict.HELPED, past=(StoredPastRun("r0", 0.0, helped=True),)))
        await agent.write("two", replace(RUN, identity="r2", end=Verdict.HELPED))
        await eventually_async(lambda: "r0 began" in agent.remediator.first_seen, 30)
        agent.clock.shift_s += 86401
        await agent.write("three", RUN)  # the remediator polls after each change, and every few seconds

        async def is_pruned() -> bool:
            return (await agent.run("one")).past == ()

        await eventually_async(is_pruned, 30)


@pytest.mark.parametrize("firing", ["Down", "Other"])
async def test_leaving_dry_run_acts_on_an_alert_that_is_still_firing(tmp_path: Path, firing: str) -> None:
    async with remediating_node(tmp_path, f"touch {tmp_path}/done", "dry_run", firing) as agent:
        agent.reload("ask")
        await agent.write("one", replace(RUN, end=Verdict.DRY_RUN))
        await agent.write("two", replace(RUN, identity="r2"))
        await agent.clock.advance_until(
            lambda: (
                len(agent.logged(EventKind.REMEDIATION_ASKS)) == 2
                if firing == "Down"
                else any(run.sentence for run in agent.remediator.status.open)
            )
        )
        run = await agent.run("one")
        expected = (None, "waiting for approval to run /bin/sh") if firing == "Down" else (Verdict.DRY_RUN, "")
        assert (run.end, run.sentence) == expected
        assert not (tmp_path / "done").exists()


async def test_alert_that_keeps_firing_gets_another_run_only_after_hours(tmp_path: Path) -> None:
    async with remediating_node(tmp_path, "true", "dry_run") as agent:
        await eventually_async(lambda: "former one" in agent.remediator.first_seen)
        assert agent.logged(EventKind.REMEDIATION_CALLED) == []
        agent.clock.shift_s += REPEAT_S
        await agent.write("three", RUN)  # which wakes the remediator
        await eventually_async(lambda: len(agent.logged(EventKind.REMEDIATION_ENDED)) == 2)


SEPARATE_GROUPS = """\
nodes: {n1: {api: "127.0.0.1:1"}, n2: {api: "127.0.0.1:2"}}
groups:
  here: {engine: sentinel, members: {n1: {}}, sentinel: {sentinels: ["127.0.0.1:3"]}}
  there: {engine: sentinel, members: {n2: {port: 6380}}, sentinel: {sentinels: ["127.0.0.1:4"]}}
"""


@pytest.mark.parametrize(
    ("step", "is_skipped"), [("{switchover: all}", False), ("{switchover: there}", True), ('{webhook: {url: "http://127.0.0.1:1"}}', True)]
)
async def test_run_finishes_even_if_some_steps_cannot_be_executed_here(tmp_path: Path, step: str, is_skipped: bool) -> None:
    async with remediating_node(tmp_path, f"touch {tmp_path}/done") as agent:
        agent.text = agent.text.replace("nodes: {n1: {}}\n", SEPARATE_GROUPS).replace("steps: [", f"steps: [{step}, ")
        agent.reload("act")
        await agent.write("one", RUN)
        await agent.clock.advance_until(lambda: agent.has_ended("one"))
        assert (tmp_path / "done").exists()
        assert agent.logged(EventKind.REMEDIATION_STEP)[0].startswith("did not") is is_skipped


async def test_an_unexpected_exception_is_logged_and_remediations_continue(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with remediating_node(tmp_path, f"touch {tmp_path}/done") as agent:
        with capture_logs() as logs, monkeypatch.context() as broken:
            broken.setattr(GroupOperations, "busy_reason", lambda *_: 1 / 0)
            await agent.write("one", RUN)
            await agent.clock.advance_until(lambda: any(entry.get("task") == "remediations" for entry in logs))
        await agent.clock.advance_until((tmp_path / "done").exists)


@pytest.mark.parametrize(("node", "next_step"), [("../other?x=", 0), ("n1", -1), ("n1", -9)])
async def test_a_stored_run_with_an_unknown_node_or_step_ends_without_acting(tmp_path: Path, node: str, next_step: int) -> None:
    async with remediating_node(tmp_path, "true") as agent:
        agent.text = agent.text.replace("steps: [", 'steps: [{webhook: {url: "http://127.0.0.1:1/{node}"}}, ')
        agent.reload("act")
        await agent.write("one", replace(RUN, next_step=next_step), node)
        await eventually_async(
            lambda: agent.logged(EventKind.REMEDIATION_ENDED) or any(run.sentence for run in agent.remediator.status.open)
        )
        agent.clock.shift_s += RESEND_S + 1
        await agent.clock.advance_until(lambda: agent.logged(EventKind.REMEDIATION_ENDED))
        assert agent.logged(EventKind.REMEDIATION_STEP) == []


async def test_a_pause_stops_a_step_that_was_about_to_start(tmp_path: Path) -> None:
    async with remediating_node(tmp_path, "true") as agent:
        await agent.remediator.stop()
        await agent.write("one", RUN)
        before = await agent.store.read(KEY_PREFIX, 5)
        groups = GroupOperations(agent.clock, agent.store, agent.audit, {}, {})
        remediations = Remediations(agent.remediator._context, groups, agent.silences)
        await remediations.pause("anna", "", is_paused=True)
        await agent.remediator._start_step(("one", "n1"), parse_runs(before)["one", "n1"], before, "")
        assert await agent.run("one") == RUN


async def test_long_silence_delays_a_run_and_voids_its_approval(tmp_path: Path) -> None:
    async with remediating_node(tmp_path, f"touch {tmp_path}/done", "ask") as agent:
        await agent.silences.start(["job"], 36000, "anna", "")
        await agent.write("one", replace(RUN, approved_by="anna"))
        await eventually_async(lambda: any("silence" in run.sentence for run in agent.remediator.status.open))
        agent.clock.shift_s += 3600
        await eventually_async(lambda: [run.approved_by for run in agent.remediator.status.open] == [""])
        await agent.silences.end(["job"], "anna")
        await eventually_async(lambda: agent.logged(EventKind.REMEDIATION_ASKS))
        assert not (tmp_path / "done").exists()


async def test_earlier_fix_does_not_return_while_its_check_fails(tmp_path: Path) -> None:
    async with remediating_node(tmp_path, "true", firing="Other") as agent:
        fix = StoredFix("r0", "Down", 0.0, 1, "", "")
        await agent.write("one", replace(RUN, replaces=fix, past=(StoredPastRun("r0", 0.0, helped=True),)))
        await eventually_async(lambda: any(run.sentence for run in agent.remediator.status.open))
        agent.clock.shift_s += RESEND_S + 1
        await eventually_async(lambda: agent.has_ended("one"))
        assert (await agent.run("one")).end is Verdict.OVER
