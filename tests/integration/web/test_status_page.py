"""Tests of the web UI in a real browser with a fake agent: groups, operator requests, and an unreachable agent.

test_check_list.py covers the list of checks, and test_real_group.py a real group.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.coordination.history import HistoryReason, HistoryStep
from agent.decision.findings import Finding
from agent.reporting.other_nodes import with_hosts
from agent.reporting.status import GroupStatus, OtherNode, WritesStatus
from agent.reporting.verdict import with_verdict
from agent.web import live
from tests.servers.browser import Browser, Page
from tests.snapshots.outputs import document_of, in_two_sites, without_active_site
from tests.unit.agent.reporting.samples import WALL_S, document, group_status
from tests.unit.agent.web.fake_agent import AWAITING_APPROVAL, CRASHED, FakeAgent, serving

pytestmark = [pytest.mark.slow, pytest.mark.extended]
WRITE_OUTAGE = WritesStatus(taken=False, node="pg1", for_s=42.0, sentence="its service is crashed")


@pytest.fixture
async def fake_agent() -> FakeAgent:
    return FakeAgent(remediation_runs=())


@pytest.fixture
async def page(browser: Browser, fake_agent: FakeAgent) -> AsyncIterator[Page]:
    """Provide the page, opened and showing the agent's status."""
    async with serving(fake_agent) as port:
        page = Page(browser)
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.wait_for_text("#verdict", "pg-main")
        await asyncio.to_thread(browser.errors)  # discard the errors of the previous page
        yield page
        assert await asyncio.to_thread(browser.errors) == []


def group(**changes: object) -> GroupStatus:
    return with_verdict(replace(document().groups[0], **changes), "pg1")  # type: ignore[arg-type]


async def test_unreachable_agent_is_not_shown_as_healthy(browser: Browser, fake_agent: FakeAgent) -> None:
    page = Page(browser)
    async with serving(fake_agent) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.wait_for_texts("#statuses button", ["All 2", "2 healthy"])
    await page.wait_for_text("#silence", "This agent is unreachable. The data below is")
    assert await page.tab() == ("unknown", "? This agent is unreachable")
    await page.wait_for_texts("#statuses button", ["All 2", "2 stale"])


async def test_unreachable_agent_links_only_to_the_nodes_that_have_a_page(browser: Browser, fake_agent: FakeAgent) -> None:
    fake_agent.document = replace(document(), others=(OtherNode("pg2"), OtherNode("pg3", page="http://127.0.0.1:1/")))
    page = Page(browser)
    async with serving(fake_agent) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.wait_for_text("#verdict", "pg-main")
    await page.wait_for_text("#silence", "This agent is unreachable")
    assert await page.texts("#elsewhere a") == ["pg3"]


async def test_a_status_that_cannot_be_shown_is_reported_and_the_page_recovers(page: Page, fake_agent: FakeAgent) -> None:
    await page.run("window.kept = Array.prototype.flatMap; Array.prototype.flatMap = null; window.times.click()")
    assert (await page.tab())[0] == "unknown"
    await page.run("Array.prototype.flatMap = window.kept")
    fake_agent.document = replace(document(), groups=(group(writes=WRITE_OUTAGE),))
    await page.wait_for_text("h1", "WRITE OUTAGE")
    assert (await page.tab())[0] == "bad"


async def test_each_failed_precondition_is_shown_with_its_remedy(page: Page, fake_agent: FakeAgent) -> None:
    first = Finding("vip_link", "pg2", "failed", "critical", sentence="eth1 is down", remedy="Bring it up")
    second = replace(first, name="os_user", sentence="<b>x</b> is missing", consequence="it would fail", remedy="Create it")
    findings = (first, second, replace(first, state="accepted", sentence="it is accepted"))
    fake_agent.document = replace(document(), groups=(with_verdict(replace(group_status(), findings=findings), "pg1"),))
    await page.wait_for_text("h1", "DEGRADED")
    await page.wait_for_texts("p.bad", ["<b>x</b> is missing, so it would fail. Create it."])
    await page.wait_for_text("#advice", first.remedy)


async def test_members_are_grouped_by_site_and_a_lost_site_shows_its_command(page: Page, fake_agent: FakeAgent) -> None:
    fake_agent.document = document_of(in_two_sites())
    await page.wait_for_texts(".site h3", ["Site east active", "Site west 0 s and 15.3 MiB behind"])
    await page.wait_for_texts(".site.active .member strong", ["pg1", "pg2", "edge1"])
    fake_agent.document = document_of(without_active_site())
    await page.wait_for_texts(".site h3", ["Site east active unreachable", "Site west"])
    await page.wait_for_texts("#advice code", ["quorate recover --site west --assume-down east"])


async def test_switchover_needs_confirmation_and_is_recorded_with_its_reason(page: Page, fake_agent: FakeAgent) -> None:
    await page.press(".orders button")
    await page.run("document.querySelector('input[name=why]').value = '<b>kernel</b> update'")
    await page.press("#order-go")
    assert fake_agent.intents == {}, "the page asks for confirmation first"
    assert await page.text("#order-go") == "Yes, switch over now"
    await page.press("#order-go")
    await page.wait_for_text("#order-answer", "done: pg2 leads")
    assert [(intent.kind, intent.why) for intent in fake_agent.intents.values()] == [("switchover", "<b>kernel</b> update")]


async def test_remediation_awaiting_approval_is_shown_as_the_next_step(browser: Browser) -> None:
    fake_agent = FakeAgent(remediation_runs=(AWAITING_APPROVAL,))
    page = Page(browser)
    async with serving(fake_agent) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.wait_for_text(".step", "shop-hangs on edge1 (alert ShopDown): quorate remediation approve r1")
        await page.press(".step > button")
        await page.press("#order-go")
        assert fake_agent.calls == []
        await page.press("#order-go")
        await page.wait_for_text("#order-answer", "Approved")
    (approval,) = fake_agent.calls
    assert approval.endswith("agrees to r1")


async def test_the_worst_group_comes_first(page: Page, fake_agent: FakeAgent) -> None:
    bad = with_verdict(replace(document().groups[0], name="zz", writes=WRITE_OUTAGE), "pg1")
    fake_agent.document = replace(document(), groups=(group(), bad))
    await page.wait_for_text("h1", "zz: WRITE OUTAGE for 42 s")
    assert str(await page.run("return document.title")) == "✖ zz: WRITE OUTAGE for 42 s"
    fake_agent.document = document()
    await page.wait_for_text("#verdict", "pg-main: healthy (primary: pg1)")
    assert await page.run("return document.querySelectorAll('article').length") == 1


async def test_headline_sums_up_all_groups_and_checks(page: Page, fake_agent: FakeAgent) -> None:
    fake_agent.document = replace(document(), groups=(group(), group(name="cache")))
    await page.wait_for_text("h1", "2 groups and 2 checks are healthy")
    assert await page.tab() == ("good", "✔ 2 groups and 2 checks are healthy")
    await page.wait_for_text(".why", "pg-main: healthy (primary: pg1) · cache: healthy (primary: pg1)")
    fake_agent.document = replace(document(), groups=(group(writes=WRITE_OUTAGE), group(name="cache", writes=WRITE_OUTAGE)))
    await page.wait_for_text("h1", "pg-main: WRITE OUTAGE for 42 s (and 1 more problem)")


async def test_redis_with_sync_durability_is_not_async_and_a_service_has_no_links(page: Page, fake_agent: FakeAgent) -> None:
    fake_agent.document = replace(document(), groups=(group(engine="redis", durability="sync", sync_set=None),))
    await page.wait_for_texts("article h2 .small", ["redis · sync durability"])
    assert set(await page.texts(".standby .role")) == {"replica"}
    links = "return [...document.querySelectorAll('.standby li')].some((item) => getComputedStyle(item, '::before').display !== 'none')"
    assert await page.run(links)
    fake_agent.document = replace(document(), groups=(group(engine="service"),))
    await page.wait_for_texts("article h2 .small", ["service"])
    assert not await page.run(links)


async def test_suggested_command_can_be_copied(page: Page, fake_agent: FakeAgent) -> None:
    fake_agent.document = replace(
        document(), groups=(group(writes=WRITE_OUTAGE, heirs=(), failover_possible=False, blocking=("nobody can",)),)
    )
    await page.wait_for_text(".step code", "quorate explain pg-main")
    await page.press(".step button")
    await page.wait_for_text(".step button", "copied")
    assert await page.run("return String(getSelection())") == "quorate explain pg-main"


async def test_html_in_server_messages_is_shown_as_text(page: Page, fake_agent: FakeAgent) -> None:
    injection = "<img src=x onerror=document.title='owned'>"
    fake_agent.document = replace(document(), groups=(group(writes=replace(WRITE_OUTAGE, sentence=injection)),))
    await page.wait_for_text(".why", injection)
    assert await page.run("return document.images.length") == 0


async def test_topology_shows_each_members_role_lag_timeline_address_and_version(page: Page, fake_agent: FakeAgent) -> None:
    fake_agent.document = with_hosts(
        replace(document(), others=(OtherNode("pg2", 1.0, "0.2.0"),)), {"pg1": "192.0.2.1", "pg2": "192.0.2.2"}
    )
    await page.wait_for_texts(
        ".member",
        [
            "pg1 leader 192.0.2.1 · quorate 0.1.0 healthy timeline 2 LSN 0/3000148",
            "pg2 sync standby 192.0.2.2 · quorate 0.2.0 healthy lag 72 B timeline 2 LSN 0/3000100",
            "edge1 witness healthy",
        ],
    )


async def test_banner_shows_recent_failovers_with_their_phases_drawn_to_scale(page: Page, fake_agent: FakeAgent) -> None:
    steps = (HistoryStep("detected", 0.02), HistoryStep("elected", 1.5), HistoryStep("promoted", 2.0))
    fake_agent.history_entries = (
        replace(CRASHED, ended_wall_s=WALL_S - 90_000),
        replace(CRASHED, ended_wall_s=WALL_S - 7200),
        replace(CRASHED, ended_wall_s=WALL_S - 3600, reason=HistoryReason.SWITCHOVER),
        replace(CRASHED, ended_wall_s=WALL_S - 240, leader="pg1", previous_leader="pg2", duration_s=2.0, lost_bytes=2048, steps=steps),
    )
    fake_agent.document = replace(document(), groups=(group(epoch=4),))
    await page.wait_for_text("#banner", "2 failovers in the last 24 hours pg1 replaced pg2 as the leader 4 min ago")
    assert "2.00 s of downtime and 2.0 KiB of data lost" in await page.text("#banner")
    shares = "return [...document.querySelectorAll('.phases span')].map((one) => one.offsetWidth / one.parentNode.offsetWidth)"
    assert await page.run(shares) == pytest.approx([0.01, 0.74, 0.25], abs=0.005)
    await page.press("#times")
    await page.wait_for_text("#banner", f"the leader {time.strftime('%Y-%m-%d %H:%M:%S', time.localtime(WALL_S - 240))}, with")


async def test_updates_keep_keyboard_focus_and_are_announced_once(page: Page, fake_agent: FakeAgent) -> None:
    """The growing duration `for_s` must not make a screen reader repeat the announcement."""
    count = "window.said = 0; new MutationObserver(() => { window.said += 1; }).observe(document.getElementById('said'), {childList: true})"
    await page.run(f"document.querySelector('.orders button').focus(); {count}")
    for for_s in (41.0, 42.0, 43.0):
        fake_agent.document = replace(
            document(), groups=(group(writes=replace(WRITE_OUTAGE, for_s=for_s), heirs=(), failover_possible=for_s > 42),)
        )
        await page.wait_for_text("h1", f"{for_s:.0f} s")
    assert await page.run("return window.said") == 1
    assert "WRITE OUTAGE" in await page.text("#said")
    assert await page.run("return document.activeElement.textContent") == "Switch over…"


async def test_page_falls_back_to_polling_when_no_live_stream_is_free(
    browser: Browser, fake_agent: FakeAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(live, "MAX_PAGES", 0)
    page = Page(browser)
    async with serving(fake_agent) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.wait_for_text("#verdict", "primary: pg1")
        fake_agent.document = replace(document(), groups=(group(writes=WRITE_OUTAGE),))
        await page.wait_for_text("h1", "WRITE OUTAGE")
    await asyncio.to_thread(browser.errors)
