"""Cuts and freezes each source of each verdict: the verdict must stop being good, and a person must be told.

To add a source, add a row to SOURCES and to the table in docs/status.md, from which its time limit is read.
"""

import re
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.jobs.backups.repository_monitor import READ_INTERVAL_S
from agent.notifications.dedup import NON_URGENT_DELAY_FACTOR
from agent.reporting.status import Level
from tests.integration.agents import backup_agent
from tests.polling import eventually_async, limit_s
from tests.servers.watched_site import AFTER_S, ROLLED_BACK, SITE_RPO_S, watched_site
from tests.servers.watched_site import WatchedSite as Site

pytestmark = [pytest.mark.slow, pytest.mark.extended]
MANUAL = Path(__file__).parents[3] / "docs/status.md"
MESSAGE_DELAY_S = NON_URGENT_DELAY_FACTOR * AFTER_S + 5
Fault = Callable[[Site], object]


@dataclass(frozen=True)
class Source:
    """One source of one verdict, by their names in the manual. `line` and `message` are patterns for what a person must see."""

    verdict: str
    name: str
    site: tuple[Callable[[Site], Awaitable[None]], ...]
    cut: Fault | None
    freeze: Fault | None
    line: str | None
    """None if no agent is left to give a verdict."""
    message: str
    skipped_s: float = 0.0
    """The part of the stated time that the site's agents do not wait. It is negative for a limit that the stated time excludes."""


GROUP = (Site.with_group,)
CHECK = (Site.with_check,)
GATE = (Site.with_check, Site.with_gate)
REMEDIATION = (Site.with_one_node, Site.with_check, Site.with_remediation)
BACKUP = (Site.with_backups, Site.with_group)
ROLLOUT = (Site.with_rollout,)
COUNTED_ROLLOUT = (Site.with_rollout, Site.with_prometheus)
TWO_SITES = (Site.with_two_sites, Site.with_group)
CHANNEL = (Site.with_one_node, Site.with_check, Site.with_chat)
HEARTBEAT = (*CHANNEL, Site.with_heartbeat_instead_of_pager)

# How each source is cut, and how it is frozen.
PRIMARY = (lambda site: site.kill_server(site.primary), lambda site: site.freeze_server(site.primary))
STANDBY = (lambda site: site.kill_server(site.victim), lambda site: site.freeze_server(site.victim))
AGENT = (Site.kill_agent, Site.freeze_agent)
WATCHDOG = (None, Site.freeze_watchdog)  # a dead one is replaced at once
COORDINATOR = (lambda site: site.etcd.kill(), lambda site: site.etcd.freeze())
TARGET = (lambda site: site.shop.kill(), lambda site: site.shop.freeze())
WORKER = (None, Site.freeze_check_workers)  # a dead one is replaced at once
JOB = (None, lambda site: site.job.cancel())  # its last call remains on disk
ALERTMANAGER = (lambda site: site.alertmanager.kill(), lambda site: site.alertmanager.freeze())
REPOSITORY = (Site.remove_repository, Site.freeze_repository)
BACKUP_REPORT = (None, Site.stop_backup_reports)  # the last one remains in the coordinator
NEW_SIDE = (lambda site: setattr(site.sides["green"], "fault", "drops"), lambda site: setattr(site.sides["green"], "fault", "hangs"))
PROXY = (lambda site: site.proxy.kill(), lambda site: site.proxy.freeze())
PROMETHEUS = (lambda site: site.prometheus.kill(), lambda site: site.prometheus.freeze())
REPLICATION = (lambda site: site.kill_server("r3"), Site.freeze_replication)
SITE_COORDINATOR = (lambda site: site.west_etcd.kill(), lambda site: site.west_etcd.freeze())
RECEIVER = (lambda site: site.during_an_outage(site.revoke_chat), lambda site: site.during_an_outage(site.chat_link.cut))
URL_FILE = (lambda site: (site.folder / "chat.url").unlink(), None)  # an outdated URL is a receiver that refuses

OF_GROUP = (r"^cache", r"(group\.\w+|leader\.changed) cache")
OF_SILENT_NODE = (r"^r2 does not report its checks", "check.changed checks on r2")
OF_CLOSED_GATE = (r"^gate deploy is closed", "gate.changed deploy")
OF_UNKNOWN_GATE = (r"^gate deploy is unknown", "gate.changed results for deploy")
OF_REMEDIATIONS = (r"^remediations cannot run", "check.changed all remediations")
OF_BACKUP = (r"^cache-backup is ", "check.changed cache-backup")
OF_ROLLOUT = (ROLLED_BACK, "job.failed shop")
OF_CHANNEL = (r"^r1 cannot deliver notifications to channel chat", "notification.failed chat on r1")

SOURCES = (
    Source("group", "the primary", GROUP, *PRIMARY, *OF_GROUP),
    Source("group", "a standby", GROUP, *STANDBY, *OF_GROUP),
    Source("group", "another agent", GROUP, *AGENT, *OF_GROUP),
    Source("group", "the primary's watchdog", GROUP, *WATCHDOG, *OF_GROUP),
    Source("group", "the coordinator", GROUP, *COORDINATOR, *OF_GROUP),
    Source("check", "its target", CHECK, *TARGET, r"^shop is unhealthy", "check.changed shop"),
    Source("check", "the job that calls it", (Site.with_job,), *JOB, r"^export is unhealthy", "check.changed export"),
    Source("check", "its worker process", (*CHECK, *GROUP), *WORKER, r"^shop is unknown", "check.changed shop"),
    Source("check", "the agent that runs it", CHECK, *AGENT, *OF_SILENT_NODE),
    Source("check", "the coordinator", CHECK, *COORDINATOR, *OF_SILENT_NODE),
    Source("gate", "a check's target", GATE, *TARGET, *OF_CLOSED_GATE),
    Source("gate", "the agents that run a check", GATE, *AGENT, *OF_UNKNOWN_GATE),
    Source("gate", "the coordinator", GATE, *COORDINATOR, *OF_UNKNOWN_GATE),
    Source("remediation", "the Alertmanagers", REMEDIATION, *ALERTMANAGER, *OF_REMEDIATIONS),
    Source("remediation", "the agents that confirm it", (*CHECK, Site.with_remediation), *AGENT, *OF_SILENT_NODE),
    Source("remediation", "the coordinator", REMEDIATION, *COORDINATOR, *OF_REMEDIATIONS),
    Source("backup", "a repository", BACKUP, *REPOSITORY, *OF_BACKUP, skipped_s=READ_INTERVAL_S - backup_agent.READ_INTERVAL_S),
    Source("backup", "the leader's report", BACKUP, *BACKUP_REPORT, *OF_BACKUP),
    Source("backup", "the coordinator", BACKUP, *COORDINATOR, OF_BACKUP[0], OF_GROUP[1]),
    Source("rollout", "the new side", ROLLOUT, *NEW_SIDE, *OF_ROLLOUT),
    Source("rollout", "a proxy", ROLLOUT, *PROXY, ROLLED_BACK, "traffic.at_risk shop"),
    Source("rollout", "a proxy's agent", ROLLOUT, *AGENT, ROLLED_BACK, "traffic.at_risk shop"),
    Source("rollout", "Prometheus", COUNTED_ROLLOUT, *PROMETHEUS, *OF_ROLLOUT),
    Source("rollout", "the coordinator", ROLLOUT, *COORDINATOR, r"^traffic shop: a rollout was abandoned", "traffic.at_risk shop"),
    Source("site", "its replication", TWO_SITES, *REPLICATION, *OF_GROUP, skipped_s=-SITE_RPO_S),
    Source("site", "its coordinator", TWO_SITES, *SITE_COORDINATOR, *OF_GROUP),
    Source("channel", "its receiver", CHANNEL, *RECEIVER, *OF_CHANNEL),
    Source("channel", "its files and Apprise", CHANNEL, *URL_FILE, *OF_CHANNEL),
    Source("heartbeat", "the last working channel", HEARTBEAT, *RECEIVER, OF_CHANNEL[0], "no heartbeat"),
    Source("heartbeat", "its own agent", HEARTBEAT, *AGENT, None, "no heartbeat"),
)
CASES = [
    pytest.param(source, fault, id=re.sub(r"\W+", "_", f"{source.verdict} {source.name} {how}"))
    for source in SOURCES
    for how, fault in (("cut", source.cut), ("frozen", source.freeze))
    if fault is not None
]


def stated_times_s() -> dict[tuple[str, str], float]:
    section = MANUAL.read_text().partition("### Lost sources")[2].partition("\n#")[0]
    rows = re.findall(r"(?m)^\| (\w+) \| (.+?) \| (\d+) (s|min)\b", section)
    return {(verdict, name): int(number) * (60 if unit == "min" else 1) for verdict, name, number, unit in rows}


def test_manual_lists_exactly_these_sources() -> None:
    assert list(stated_times_s()) == [(source.verdict, source.name) for source in SOURCES]


@pytest.mark.timed
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("source", "fault"), CASES)
async def test_lost_source_ends_the_good_verdict_and_is_notified(tmp_path: Path, source: Source, fault: Fault) -> None:
    allowed_s = stated_times_s()[source.verdict, source.name] - source.skipped_s + limit_s(0)
    lines: set[str] = set()
    noticed_s: float | None = None if source.line else 0.0

    async def is_told() -> bool:
        nonlocal noticed_s
        if noticed_s is None:
            lines.update(verdict.sentence for verdict in await site.verdicts() if verdict.level is not Level.GOOD)
        elapsed_s = time.monotonic() - began_s
        if noticed_s is None:
            assert elapsed_s <= allowed_s, f"the verdict is still good; others are {lines}"
            noticed_s = elapsed_s if any(re.search(source.line or "", line) for line in lines) else None
        assert elapsed_s <= allowed_s + MESSAGE_DELAY_S, f"it was not notified; the messages are {site.messages()}"
        return noticed_s is not None and any(re.fullmatch(source.message, message) for message in site.messages())

    async with watched_site(tmp_path) as site:
        for add in source.site:
            await add(site)
        await site.start()
        assert site.messages() == []
        fault(site)
        began_s = time.monotonic()
        await eventually_async(is_told, 2 * (allowed_s + MESSAGE_DELAY_S))
        sys.stdout.write(f"verdict after {noticed_s:.0f} s, message after {time.monotonic() - began_s:.0f} s: {site.messages()}\n")


async def test_heartbeat_resumes_when_the_only_channel_is_repaired(tmp_path: Path) -> None:
    async with watched_site(tmp_path) as site:
        for add in HEARTBEAT:
            await add(site)
        await site.start()
        site.during_an_outage(site.revoke_chat)
        await eventually_async(site.messages)
        site.chat.status = 200
        await eventually_async(lambda: not site.messages())
        assert [(notice["subject"], notice["stage"]) for notice in site.chat.notices()] == [("shop", "began")]
        assert [verdict.sentence for verdict in await site.verdicts()] == ["shop is unhealthy"]
