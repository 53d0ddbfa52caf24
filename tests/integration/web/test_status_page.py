"""Tests of the web UI in a real browser with a fake agent: groups, and an unreachable agent.

test_check_list.py covers the list of checks, test_dialog.py the operator's requests, and test_real_group.py a real group.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from agent.coordination.history import HistoryReason, HistoryStep
from agent.decision.findings import Finding
from agent.reporting.job_status import JobsStatus, JobStatus
from agent.reporting.other_nodes import with_hosts
from agent.reporting.status import GroupStatus, IntentStatus, OtherNode, RemediationsStatus, WritesStatus
from agent.reporting.traffic_status import SideStatus, TrafficStatus
from agent.reporting.verdict import with_verdict
from agent.web import live
from tests.servers.browser import Browser, Page
from tests.snapshots.outputs import document_of, in_two_sites, without_active_site
from tests.unit.agent.reporting.samples import WALL_S, document, group_status
from tests.unit.agent.web.fake_agent import BOOTSTRAP, CRASHED, FakeAgent, http_request, serving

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
    await asyncio.to_thread(browser.size, 360, 500)
    async with serving(fake_agent) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.wait_for_texts("#statuses button", ["All 2", "2 healthy"])
        await page.run("scrollTo(0, 10000)")
    await page.wait_for_text("#offline", "The status is unknown. This agent is unreachable.")
    assert await page.tab() == ("unknown", "? This agent is unreachable")
    assert "healthy" not in await page.text("body")
    assert await page.run("return fetch(window.icon.href).then((response) => response.ok)")
    assert await page.run("return scrollY") > 0
    assert await asyncio.to_thread(browser.is_in_viewport, "#offline")
    await page.press("#outdated")
    assert "healthy" in await page.text("main")
    await asyncio.to_thread(browser.size, 1280, 800)


async def test_error_page_of_a_proxy_is_reported_in_words(browser: Browser) -> None:
    async def proxy(request: web.BaseRequest) -> web.Response:
        if request.path.startswith("/api/"):
            return web.Response(status=502, text="<html>Bad Gateway</html>", content_type="text/html")
        response = await http_request(port, request.path)
        return web.Response(body=response.body, headers={"Content-Type": response.headers["Content-Type"]})

    async with serving(FakeAgent()) as port, RawTestServer(proxy) as server:
        await asyncio.to_thread(browser.open, str(server.make_url("/")))
        await Page(browser).wait_for_text("#cause", "This agent is unreachable, and a proxy has answered in its place (HTTP 502).")


async def test_unreachable_agent_links_only_to_the_nodes_that_have_a_page(browser: Browser, fake_agent: FakeAgent) -> None:
    fake_agent.document = replace(document(), others=(OtherNode("pg2"), OtherNode("pg3", page="http://127.0.0.1:1/")))
    page = Page(browser)
    async with serving(fake_agent) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.wait_for_text("#verdict", "pg-main")
    await page.wait_for_text("#offline", "This agent is unreachable")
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


async def test_pending_requests_and_paused_remediations_are_shown_unfolded(page: Page, fake_agent: FakeAgent) -> None:
    pending = group(intents=(IntentStatus("a1", "switchover", "pg2", "anna", "disk swap", 3.0),))
    fake_agent.document = replace(document(), groups=(pending,), remediations=RemediationsStatus("bob: storage work", ()))
    await page.wait_for_text("article", "pending switchover to pg2, requested by anna 3 s ago: disk swap")
    assert "Remediations were paused by bob: storage work. To resume: quorate remediation resume" in await page.text("#banner")


async def test_a_drill_is_no_failover_and_the_history_says_what_it_omits(page: Page, fake_agent: FakeAgent) -> None:
    drill = JobStatus("3f9a71c0", "pg-main", "kill-drill", "anna", "", 0.0, "", results={"has_interrupted": True})
    fake_agent.history_entries = (
        *[BOOTSTRAP] * 23,
        replace(CRASHED, ended_wall_s=WALL_S - 600, duration_s=141.0),
        replace(CRASHED, ended_wall_s=WALL_S - 60, sentence=f"pg2 crashed{JobsStatus((drill,)).drill_note('pg-main')}"),
    )
    await page.wait_for_text("#failovers", "1 failover in the last 24 hours pg2 replaced pg1 as the leader 10 min ago, with 141.00 s of")
    assert (await page.texts(".changes strong"))[:2] == ["drill to pg2", "failover to pg2"]
    await page.press(".past summary")
    assert await page.text(".past summary") == "23 earlier events"
    assert await page.text(".past .step p") == "To list the 5 older events too:"


async def test_both_halves_of_the_traffic_bar_fill_it(page: Page, fake_agent: FakeAgent) -> None:
    sides = (SideStatus("blue", 75, is_healthy=True), SideStatus("green", 25, is_healthy=True))
    fake_agent.document = replace(document(), traffic=(TrafficStatus("shop", sides, ()),))
    await page.wait_for_texts(".weights span", ["blue 75 %", "green 25 %"])
    assert len(set(await page.run("return [...document.querySelectorAll('.weights, .weights span')].map((one) => one.offsetHeight)"))) == 1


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
