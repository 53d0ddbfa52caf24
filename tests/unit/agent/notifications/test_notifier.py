from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.event_kind import EventKind
from agent.monitoring.context import SubsystemContext
from agent.monitoring.result_exchange import ResultExchange
from agent.monitoring.scheduler import Scheduler
from agent.notifications.notifier import Notifier, web_ui_url
from agent.reporting.events import EventLog
from agent.reporting.metrics import Metrics
from agent.reporting.status import StatusDocument
from agent.toolkit.errors import ConfigurationError
from tests.servers.webhook_receiver import Receiver, receiving
from tests.unit.agent.monitoring.test_gates import empty_history
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.reporting.samples import channel_finding, check_status, document

CONFIG_TEMPLATE = """\
coordination: {{local: {{path: /c}}}}
nodes: {{pg1: {{}}}}
checks: {{web: {{type: tcp, address: "127.0.0.1:1"}}}}
notifications:
  ops: {{webhook: {{url: "{ops}"}}, after: 100ms, events: [{events}]}}
{more}
"""


def make_config(receiver: Receiver, events: str = "check.changed", more: str = "") -> Configuration:
    return parse(CONFIG_TEMPLATE.format(ops=receiver.url, events=events, more=more), "f", {})


@dataclass
class FakeStatusSource:
    """Returns the status document that the test sets, after raising `failures_left` times."""

    status: StatusDocument
    failures_left: int = 0

    def read_status(self) -> StatusDocument:
        self.failures_left -= 1
        if self.failures_left >= 0:
            raise ValueError("a bug")
        return self.status


@dataclass
class NotifierHarness:
    """A notifier on a node whose status the test sets."""

    notifier: Notifier
    audit: EventLog
    status_source: FakeStatusSource
    clock: ShiftedClock


@pytest.fixture
async def harness(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[NotifierHarness]:
    monkeypatch.setattr("agent.notifications.notifier.POLL_INTERVAL_S", 0.05)
    monkeypatch.setattr("agent.notifications.notifier.RESTART_DELAY_S", 0.05)
    clock = ShiftedClock()
    store = await LocalCoordinator.open(tmp_path / "s", clock)
    audit = EventLog(clock, structlog.get_logger())
    scheduler = Scheduler(clock)
    results = ResultExchange("pg1", clock, store, scheduler, empty_history())
    status_source = FakeStatusSource(replace(document(), groups=(), checks=(check_status("web", status="unhealthy"),)))
    notifier = Notifier(SubsystemContext("pg1", clock, store, results, audit, tmp_path), Metrics(), status_source.read_status)
    yield NotifierHarness(notifier, audit, status_source, clock)
    await notifier.stop()
    await store.close()


@pytest.fixture
async def receiver() -> AsyncIterator[Receiver]:
    async with receiving() as server:
        yield server


async def test_reconfiguration_applies_new_events_without_repeating_sent_notifications(
    harness: NotifierHarness, receiver: Receiver
) -> None:
    await harness.notifier.reconfigure(make_config(receiver))
    await harness.clock.advance_until(receiver.notices)
    await harness.notifier.reconfigure(make_config(receiver, "check.changed, watchdog.*"))
    harness.audit.note(EventKind.WATCHDOG_LOST, None, None, "the watchdog is gone")
    await harness.clock.advance_until(lambda: len(receiver.notices()) > 1)
    assert [notice["event"] for notice in receiver.notices()] == ["check.changed", "watchdog.lost"]
    assert receiver.notices()[1]["sentence"] == "pg1: the watchdog is gone"
    await harness.notifier.reconfigure(parse(CONFIG_TEMPLATE.partition("notifications:")[0].replace("{{", "{").replace("}}", "}"), "f", {}))
    assert harness.notifier.delivery_error("ops") == ""


@pytest.mark.parametrize(
    "checks", ["{web: {%s, labels: {team: data}}}", "{shop: {%s, labels: {team: shop}}}"], ids=["relabelled", "removed"]
)
async def test_problem_is_closed_on_a_channel_that_no_longer_has_its_check(harness: NotifierHarness, receiver: Receiver, checks) -> None:
    channel = f'{{webhook: {{url: "{receiver.url}"}}, after: 100ms, labels: {{team: shop}}}}'
    for count, text in enumerate(("{web: {%s, labels: {team: shop}}}", checks), 1):
        section = text % 'type: tcp, address: "127.0.0.1:1"'
        await harness.notifier.reconfigure(parse(f"nodes: {{pg1: {{}}}}\nchecks: {section}\nnotifications: {{ops: {channel}}}", "f", {}))
        await harness.clock.advance_until(lambda count=count: len(receiver.notices()) == count)
    assert [(notice["subject"], notice["stage"]) for notice in receiver.notices()] == [("web", "began"), ("web", "over")]


async def test_failing_channel_is_reported_through_the_other_channels(harness: NotifierHarness, receiver: Receiver) -> None:
    harness.status_source.status = replace(harness.status_source.status, preconditions=(channel_finding("sms"),))
    more = f'  sms: {{webhook: {{url: "{receiver.url}"}}, after: 1ms, events: [notification.failed]}}'
    await harness.notifier.reconfigure(make_config(receiver, "notification.failed", more))
    await harness.clock.advance_until(receiver.notices)
    assert [(notice["subject"], notice["command"]) for notice in receiver.notices()] == [("sms on pg1", "quorate notify test sms")]


async def test_notifier_restarts_after_an_unexpected_exception(harness: NotifierHarness, receiver: Receiver) -> None:
    harness.status_source.failures_left = 2
    await harness.notifier.reconfigure(make_config(receiver))
    await harness.clock.advance_until(receiver.notices)
    assert harness.status_source.failures_left < 0


def test_link_is_the_web_url_or_else_an_api_address_that_a_browser_can_reach() -> None:
    nodes = '{n1: {}, n2: {api: "192.0.2.12:8480"}, n3: {api: "127.0.0.1:8481", web_url: "https://db.example.test"}}'
    configuration = parse(f"coordination: {{local: {{path: /c}}}}\nnodes: {nodes}\n", "f", {})
    on_host, in_container = ([web_ui_url(configuration, node, in_container=flag) for node in configuration.nodes] for flag in (False, True))
    assert on_host == ["", "http://192.0.2.12:8480/", "https://db.example.test"]
    assert in_container == ["", "", "https://db.example.test"]


@pytest.mark.parametrize(
    "url", ["db.example.test", "javascript:alert(1)", "https://anna:secret@db.example.test/", "http://db/?check=a", "http://db:99999/"]
)
def test_web_url_that_cannot_be_linked_to_is_refused(url: str) -> None:
    with pytest.raises(ConfigurationError, match=r"nodes\.n1\.web_url: expected an http or https URL"):
        parse(f"coordination: {{local: {{path: /c}}}}\nnodes: {{n1: {{web_url: '{url}'}}}}\n", "f", {})
