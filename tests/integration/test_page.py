"""The status page in a real browser, over an agent that says what a test wants: its parts, its orders, and an agent that is gone.

What a person sees while a real group is in trouble: test_page_of_a_group.py.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace

import pytest

from agent.reporting.status import GroupStatus, OtherCheck, OtherNode, WritesStatus
from agent.reporting.verdict import judged
from agent.web import live
from tests.polling import eventually_async
from tests.servers.browser import Browser
from tests.unit.agent.reporting.samples import check_status, document
from tests.unit.agent.web.face import ASKS, Face, serving

pytestmark = pytest.mark.slow
WITHIN_S = 30.0
GONE = WritesStatus(taken=False, node="pg1", for_s=42.0, sentence="its service is crashed")


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    with Browser(require_part("Chromium")) as one:
        yield one


@pytest.fixture
async def face() -> Face:
    return Face(runs=())


@pytest.fixture
async def page(browser: Browser, face: Face) -> AsyncIterator[Page]:
    """Open, and it has asked its agent."""
    async with serving(face) as port:
        page = Page(browser)
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.says("h1", "pg-main")
        await asyncio.to_thread(browser.errors)  # those of the page before
        yield page
        assert await asyncio.to_thread(browser.errors) == []


class Page:
    """A page that is open."""

    def __init__(self, browser: Browser) -> None:
        self._browser = browser

    async def run(self, script: str, *arguments: object) -> object:
        return await asyncio.to_thread(self._browser.run, script, *arguments)

    async def text(self, selector: str) -> str:
        return " ".join((await asyncio.to_thread(self._browser.text, selector)).split())

    async def says(self, selector: str, words: str) -> None:
        async def found() -> bool:
            return words in await self.text(selector)

        await eventually_async(found, WITHIN_S, f"{selector} says {words}")

    async def press(self, selector: str) -> None:
        await asyncio.to_thread(self._browser.click, selector)


def group(**changes: object) -> GroupStatus:
    return judged(replace(document().groups[0], **changes), "pg1")  # type: ignore[arg-type]


async def test_an_agent_that_is_gone_is_no_green_page(browser: Browser, face: Face) -> None:
    page = Page(browser)
    async with serving(face) as port:
        await asyncio.to_thread(browser.open, f"http://127.0.0.1:{port}/")
        await page.says("h1", "pg-main")
    await page.says("#silence", "This agent is unreachable. The data below is")
    assert "unreachable" in str(await page.run("return document.title"))


async def test_an_order_is_asked_twice_and_recorded_with_its_reason(page: Page, face: Face) -> None:
    await page.press(".orders button")
    await page.run("document.querySelector('input[name=why]').value = '<b>kernel</b> update'")
    await page.press("#order-go")
    assert face.intents == {}, "asked once more"
    assert await page.text("#order-go") == "Yes, switch over now"
    await page.press("#order-go")
    await page.says("#order-answer", "done: pg2 leads")
    assert [(intent.kind, intent.why) for intent in face.intents.values()] == [("switchover", "<b>kernel</b> update")]


async def test_a_remediation_that_asks_is_the_next_step(browser: Browser) -> None:
    face, page = Face(runs=(ASKS,)), Page(browser)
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
    bad = judged(replace(document().groups[0], name="zz", writes=GONE), "pg1")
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


async def test_checks_of_all_nodes_failing_ones_first_with_their_last_runs_and_log(page: Page, face: Face) -> None:
    there = OtherNode("pg2", 1.0, "0.1", 3, (OtherCheck("disk", "degraded", 90.0, "91 % full"),), "http://127.0.0.1:1/")
    checks = (check_status("pg-alive", status="unhealthy"), check_status("gateway"))
    face.document = replace(document(), checks=checks, others=(there, OtherNode("pg3", 600.0, "0.1", 3)))
    await page.says("#checks", "results from pg3. 4 healthy on 2 nodes")
    rows = await page.run(
        "return [...document.querySelectorAll('#checks > .lines > li')].map((row) => row.innerText.replace(/\\s+/g, ' '))"
    )
    assert isinstance(rows, list)
    assert [row.strip().split(" says so")[0] for row in rows] == [
        "✖ pg-alive on pg1 unhealthy for 60 s pg-alive",
        "! disk on pg2 degraded for 90 s 91 % full",
    ]
    assert await page.run("return document.querySelector('.bars').getAttribute('aria-label')") == "1 of the last 2 runs were not healthy"
    await page.press("#checks li summary")
    await page.says("#checks .log", "asked answered")
    await page.says("#checks dl", "version 15.3")


async def test_who_stands_on_a_button_stays_there_and_hears_each_change_once(page: Page, face: Face) -> None:
    """With a keyboard and a screen reader: for_s moves on, and is no news."""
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
