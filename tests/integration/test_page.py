"""Tests of the web UI in a real browser with a fake agent: groups, operator requests, and an unreachable agent.

test_page_checks.py covers the list of checks, and test_page_of_a_group.py a real group.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.coordination.history import HistoryReason, HistoryStep
from agent.reporting.other_nodes import with_hosts
from agent.reporting.status import GroupStatus, OtherNode, WritesStatus
from agent.reporting.verdict import with_verdict
from agent.web import live
from tests.servers.browser import Browser, Page
from tests.snapshots.outputs import document_of, in_two_sites, without_active_site
from tests.unit.agent.reporting.samples import WALL_S, document
from tests.unit.agent.web.face import ASKS, CRASHED, Face, serving

pytestmark = pytest.mark.slow
GONE = WritesStatus(taken=False, node="pg1", for_s=42.0, sentence="its service is crashed")


@pytest.fixture
async def face() -> Face:
    return Face(remediation_runs=())


@pytest.fixture
async def page(browser: Browser, face: Face) -> AsyncIterator[Page]:
    """Provide the page, opened and showing the agent's status."""
    async with serving(face) as port:
        page = Page(browser)
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.says("h1", "pg-main")
        await asyncio.to_thread(browser.errors)  # discard the errors of the previous page
        yield page
        assert await asyncio.to_thread(browser.errors) == []


def group(**changes: object) -> GroupStatus:
    return with_verdict(replace(document().groups[0], **changes), "pg1")  # type: ignore[arg-type]


async def test_an_agent_that_is_gone_is_no_green_page(browser: Browser, face: Face) -> None:
    page = Page(browser)
    async with serving(face) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.lists("#statuses button", ["All 2", "2 healthy"])
    await page.says("#silence", "This agent is unreachable. The data below is")
    assert await page.tab() == ("unknown", "? This agent is unreachable")
    await page.lists("#statuses button", ["All 2", "2 stale"])


async def test_a_status_that_cannot_be_shown_is_reported_and_the_page_recovers(page: Page, face: Face) -> None:
    await page.run("window.kept = Array.prototype.flatMap; Array.prototype.flatMap = null; window.times.click()")
    assert (await page.tab())[0] == "unknown"
    await page.run("Array.prototype.flatMap = window.kept")
    face.document = replace(document(), groups=(group(writes=GONE),))
    await page.says("h1", "WRITE OUTAGE")
    assert (await page.tab())[0] == "bad"


async def test_members_are_grouped_by_site_and_a_lost_site_has_its_command(page: Page, face: Face) -> None:
    face.document = document_of(in_two_sites())
    await page.lists(".site h3", ["Site east active", "Site west 0 s and 15.3 MiB behind"])
    await page.lists(".site.active .member strong", ["pg1", "pg2", "edge1"])
    face.document = document_of(without_active_site())
    await page.lists(".site h3", ["Site east active unreachable", "Site west"])
    await page.lists("#advice code", ["quorate recover --site west --assume-down east"])


async def test_an_order_is_asked_twice_and_recorded_with_its_reason(page: Page, face: Face) -> None:
    await page.press(".orders button")
    await page.run("document.querySelector('input[name=why]').value = '<b>kernel</b> update'")
    await page.press("#order-go")
    assert face.intents == {}, "the page asks for confirmation first"
    assert await page.text("#order-go") == "Yes, switch over now"
    await page.press("#order-go")
    await page.says("#order-answer", "done: pg2 leads")
    assert [(intent.kind, intent.why) for intent in face.intents.values()] == [("switchover", "<b>kernel</b> update")]


async def test_a_remediation_that_asks_is_the_next_step(browser: Browser) -> None:
    face = Face(remediation_runs=(ASKS,))
    page = Page(browser)
    async with serving(face) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.says(".step", "shop-hangs on edge1 (alert ShopDown): quorate remediation approve r1")
        await page.press(".step > button")
        await page.press("#order-go")
        assert face.heard == []
        await page.press("#order-go")
        await page.says("#order-answer", "Approved")
    (heard,) = face.heard
    assert heard.endswith("agrees to r1")


async def test_the_worst_group_comes_first(page: Page, face: Face) -> None:
    bad = with_verdict(replace(document().groups[0], name="zz", writes=GONE), "pg1")
    face.document = replace(document(), groups=(group(), bad))
    await page.says("h1", "zz: WRITE OUTAGE for 42 s")
    assert str(await page.run("return document.title")) == "✖ zz: WRITE OUTAGE for 42 s"
    face.document = document()
    await page.says("h1", "pg-main: healthy (primary: pg1)")
    assert await page.run("return document.querySelectorAll('article').length") == 1


async def test_the_next_command_is_copied(page: Page, face: Face) -> None:
    face.document = replace(document(), groups=(group(writes=GONE, heirs=(), failover_possible=False, blocking=("nobody can",)),))
    await page.says(".step code", "quorate explain pg-main")
    await page.press(".step button")
    await page.says(".step button", "copied")
    assert await page.run("return String(getSelection())") == "quorate explain pg-main"


async def test_text_of_servers_and_people_stays_text(page: Page, face: Face) -> None:
    evil = "<img src=x onerror=document.title='owned'>"
    face.document = replace(document(), groups=(group(writes=replace(GONE, sentence=evil)),))
    await page.says(".why", evil)
    assert await page.run("return document.images.length") == 0


async def test_the_topology_has_role_lag_sync_state_timeline_address_and_version(page: Page, face: Face) -> None:
    face.document = with_hosts(replace(document(), others=(OtherNode("pg2", 1.0, "0.2.0"),)), {"pg1": "192.0.2.1", "pg2": "192.0.2.2"})
    await page.lists(
        ".member",
        [
            "pg1 leader 192.0.2.1 · quorate 0.1.0 healthy timeline 2 LSN 0/3000148",
            "pg2 sync standby 192.0.2.2 · quorate 0.2.0 healthy lag 72 B timeline 2 LSN 0/3000100",
            "edge1 witness healthy",
        ],
    )


async def test_recent_failovers_stay_in_the_banner_and_their_phases_are_to_scale(page: Page, face: Face) -> None:
    steps = (HistoryStep("detected", 0.02), HistoryStep("elected", 1.5), HistoryStep("promoted", 2.0))
    face.entries = (
        replace(CRASHED, ended_wall_s=WALL_S - 90_000),
        replace(CRASHED, ended_wall_s=WALL_S - 7200),
        replace(CRASHED, ended_wall_s=WALL_S - 3600, reason=HistoryReason.SWITCHOVER),
        replace(CRASHED, ended_wall_s=WALL_S - 240, leader="pg1", previous_leader="pg2", duration_s=2.0, lost_bytes=2048, steps=steps),
    )
    face.document = replace(document(), groups=(group(epoch=4),))
    await page.says("#banner", "2 failovers in the last 24 hours pg1 replaced pg2 as the leader 4 min ago")
    assert "2.00 s of downtime and 2.0 KiB of data lost" in await page.text("#banner")
    shares = "return [...document.querySelectorAll('.phases span')].map((one) => one.offsetWidth / one.parentNode.offsetWidth)"
    assert await page.run(shares) == pytest.approx([0.01, 0.74, 0.25], abs=0.005)
    await page.press("#times")
    await page.says("#banner", f"the leader {time.strftime('%Y-%m-%d %H:%M:%S', time.localtime(WALL_S - 240))}, with")


async def test_who_stands_on_a_button_stays_there_and_hears_each_change_once(page: Page, face: Face) -> None:
    """The growing duration `for_s` must not make a screen reader repeat the announcement."""
    count = "window.said = 0; new MutationObserver(() => { window.said += 1; }).observe(document.getElementById('said'), {childList: true})"
    await page.run(f"document.querySelector('.orders button').focus(); {count}")
    for for_s in (41.0, 42.0, 43.0):
        face.document = replace(document(), groups=(group(writes=replace(GONE, for_s=for_s), heirs=(), failover_possible=for_s > 42),))
        await page.says("h1", f"{for_s:.0f} s")
    assert await page.run("return window.said") == 1
    assert "WRITE OUTAGE" in await page.text("#said")
    assert await page.run("return document.activeElement.textContent") == "Switch over…"


async def test_a_page_that_no_stream_is_left_for_asks_by_itself(browser: Browser, face: Face, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "MAX_PAGES", 0)
    page = Page(browser)
    async with serving(face) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.says("h1", "primary: pg1")
        face.document = replace(document(), groups=(group(writes=GONE),))
        await page.says("h1", "WRITE OUTAGE")
    await asyncio.to_thread(browser.errors)
