from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.event_kind import EventKind
from agent.monitoring.gates import GateKeeper
from agent.monitoring.scheduler import Scheduler
from agent.notifications.notifier import Notifier, web_ui_url
from agent.reporting.events import EventLog
from agent.reporting.metrics import Metrics
from agent.reporting.status import StatusDocument
from tests.servers.notice_receiver import Receiver, receiving
from tests.unit.agent.reporting.samples import check_status, document
from tests.unit.agent.stage import ShiftedClock

FILE = """\
coordination: {{local: {{path: /c}}}}
nodes: {{pg1: {{}}}}
checks: {{web: {{type: tcp, address: "127.0.0.1:1"}}}}
notifications:
  ops: {{webhook: {{url: "{ops}"}}, after: 100ms, events: [{events}]}}
{more}
"""


def file(people: Receiver, events: str = "check.changed", more: str = "") -> Configuration:
    return parse(FILE.format(ops=people.url, events=events, more=more), "f", {})


@dataclass
class Looks:
    """Returns the status document that the test sets, after raising `failures_left` times."""

    status: StatusDocument
    breaks: int = 0

    def poll_markers(self) -> StatusDocument:
        self.breaks -= 1
        if self.breaks >= 0:
            raise ValueError("a bug")
        return self.status


@dataclass
class Noting:
    """A notifier on a node whose status the test sets."""

    notifier: Notifier
    audit: EventLog
    looks: Looks
    clock: ShiftedClock


@pytest.fixture
async def one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Noting]:
    monkeypatch.setattr("agent.notifications.notifier.POLL_INTERVAL_S", 0.05)
    monkeypatch.setattr("agent.notifications.notifier.RESTART_DELAY_S", 0.05)
    clock = ShiftedClock()
    store = await LocalCoordinator.open(tmp_path / "s", clock)
    audit = EventLog(clock, structlog.get_logger())
    scheduler = Scheduler(clock)
    gates = GateKeeper("pg1", clock, store, scheduler, audit)
    looks = Looks(replace(document(), groups=(), checks=(check_status("web", status="unhealthy"),)))
    notifier = Notifier("pg1", clock, store, gates, audit, Metrics(), looks.poll_markers, tmp_path)
    yield Noting(notifier, audit, looks, clock)
    await notifier.stop()
    await store.close()


@pytest.fixture
async def people() -> AsyncIterator[Receiver]:
    async with receiving() as receiver:
        yield receiver


async def test_a_changed_file_is_taken_and_what_people_know_stays_known(one: Noting, people: Receiver) -> None:
    await one.notifier.reconfigure(file(people))
    await one.clock.advance_until(people.told)
    await one.notifier.reconfigure(file(people, "check.changed, watchdog.*"))
    one.audit.note(EventKind.WATCHDOG_LOST, None, None, "the watchdog is gone")
    await one.clock.advance_until(lambda: len(people.told()) > 1)
    assert [notice["event"] for notice in people.told()] == ["check.changed", "watchdog.lost"]
    assert people.told()[1]["sentence"] == "pg1: the watchdog is gone"
    await one.notifier.reconfigure(parse(FILE.partition("notifications:")[0].replace("{{", "{").replace("}}", "}"), "f", {}))
    assert one.notifier.problems == {}


async def test_a_channel_that_fails_is_told_by_the_others(one: Noting, people: Receiver) -> None:
    async with receiving() as broken:
        broken.status = 500
        more = f'  sms: {{webhook: {{url: "{broken.url}"}}, after: 1ms}}'
        await one.notifier.reconfigure(file(people, "notification.failed", more))
        await one.clock.advance_until(people.told)
        (notice,) = people.told()
        assert notice["subject"] == "sms on pg1"
        assert notice["command"] == "quorate notify test sms"
        assert list(one.notifier.problems) == ["sms"]


async def test_a_bug_does_not_silence_it(one: Noting, people: Receiver) -> None:
    one.looks.breaks = 2
    await one.notifier.reconfigure(file(people))
    await one.clock.advance_until(people.told)
    assert one.looks.breaks < 0


def test_the_page_is_named_where_others_can_open_it() -> None:
    text = 'coordination: {local: {path: /c}}\nnodes: {n1: {}, n2: {api: "192.0.2.12:8480"}}\n'
    assert [web_ui_url(parse(text, "f", {}), node) for node in ("n1", "n2")] == ["", "http://192.0.2.12:8480/"]
