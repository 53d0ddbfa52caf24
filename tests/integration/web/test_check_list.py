"""Tests of the web UI's list of checks in a real browser, at phone and desktop widths, with a fake agent."""

import asyncio
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace

import pytest

from agent.coordination.health_report import UptimeQuery
from agent.monitoring.availability.report import Availability, Objective, ObjectiveState, Outage, UptimeReport
from agent.monitoring.check_report import CheckReport
from agent.monitoring.overview import CheckOverview, NodeOverview, Overview
from agent.reporting.check_verdicts import check_verdicts
from agent.reporting.status import CheckStatus, OtherCheck, OtherNode, StatusDocument
from checks.base import Unit
from checks.measuring import HEADROOM, Description, Sample, describe
from tests.polling import eventually_async
from tests.servers.browser import ENTER, Browser, Page
from tests.unit.agent.reporting.samples import WALL_S, check_status, document
from tests.unit.agent.web.fake_agent import FakeAgent, serving

pytestmark = [pytest.mark.slow, pytest.mark.extended]
HOSTILE = "<img/src=x/onerror=document.title=1>" + "W" * 80
NAMES = ".check .name strong"
DESCRIPTIONS = (
    describe("any", HEADROOM),
    Description("size", "size", Unit.BYTES, ""),
    Description("wait", "wait", Unit.SECONDS, ""),
    Description("expiry", "expiry", Unit.TIMESTAMP, ""),
    Description("jobs", "jobs", Unit.NONE, ""),
    Description("hostile", HOSTILE, Unit.NONE, HOSTILE),
)
SAMPLES = (
    Sample(DESCRIPTIONS[0].metric, 0.25, {"resource": "disk"}),
    Sample("size", 3 << 20),
    Sample("wait", 0.25),
    Sample("expiry", WALL_S + 3 * 86400),
    Sample("jobs", 1200, {"queue": "mail"}),
)
DB = replace(check_status("db"), measurements=SAMPLES)
SHOP = check_status("shop", "http")
DISK = check_status("disk", "storage")
SHOP_DOWN = replace(SHOP, status="unhealthy", sentence="HTTP 503", causes=("unexpected_status",), severity="critical")
DISK_LOW = replace(DISK, status="degraded")


@dataclass
class TwoNodes(FakeAgent):
    """A fake agent on pg1 that also knows the checks of pg2. There is no group."""

    local_checks: tuple[CheckStatus, ...] = (DB, SHOP)
    remote_checks: tuple[CheckStatus, ...] = (DISK,)
    silent_s: float | None = None
    page: str = "http://127.0.0.1:1/"
    publishes: bool = True
    omitted: int = 0
    problem: str = ""
    objective: Objective | None = None

    def status(self) -> StatusDocument:
        failing = tuple(
            OtherCheck(entry.name, entry.status, 60.0, entry.sentence) for entry in self.remote_checks if entry.status != "healthy"
        )
        pg2 = OtherNode("pg2", 1.0, "", len(self.remote_checks) - len(failing), failing, self.page, len(self.remote_checks), self.silent_s)
        status = replace(document(), groups=(), gates=(), ha=None, checks=self.local_checks, others=(pg2,), silences=self.silences.active())
        return replace(status, check_verdicts=check_verdicts(status))

    async def overview(self) -> Overview:
        def node(name: str, checks: tuple[CheckStatus, ...]) -> NodeOverview:
            rows = tuple(CheckOverview(check, (0.004, 0.002), 0.99999, "--ud?" + "h" * 43) for check in checks)
            return NodeOverview(name, WALL_S, rows, DESCRIPTIONS, is_current=True)

        pg2 = replace(
            node("pg2", self.remote_checks), wall_s=WALL_S - (self.silent_s or 0), is_current=not self.silent_s, omitted=self.omitted
        )
        return Overview((node("pg1", self.local_checks), pg2 if self.publishes else NodeOverview("pg2")), self.problem)

    async def uptime(self, query: UptimeQuery) -> UptimeReport:
        report = await super().uptime(query)
        ratio = 0.99999 if query.bars == 48 else 0.5
        figures = (ratio, 86399, 1, 0, 0, 0, 1)
        bars = "--ud?" + "h" * (query.bars - 5)
        named = [("pg1", check.name) for check in self.local_checks] + [("pg2", check.name) for check in self.remote_checks]
        subjects = tuple(Availability("check", name, node, *figures, self.objective, bars=bars) for node, name in named)
        outages = tuple(Outage("check", name, node, WALL_S - 90, WALL_S, 90, 1, "timeout", HOSTILE) for node, name in named[:1])
        return replace(report, subjects=subjects, outages=outages)

    async def check(self, name: str) -> CheckReport:
        check = next(entry for entry in self.local_checks if entry.name == name)
        facts = {"lsn": "68441600", "memory.used_bytes": "2048", HOSTILE: HOSTILE}
        return CheckReport(check, (), (HOSTILE,), facts, None if check.status == "healthy" else WALL_S - 600, DESCRIPTIONS)


@dataclass
class WebUi:
    """The fake agent and a browser that can open its page."""

    nodes: TwoNodes
    browser: Browser
    port: int

    async def open(self, query: str = "", width: int = 1280) -> Page:
        await asyncio.to_thread(self.browser.size, width, 800)
        await asyncio.to_thread(self.browser.open, f"http://127.0.0.1:{self.port}/{query}")
        return Page(self.browser)


@pytest.fixture
async def ui(browser: Browser) -> AsyncIterator[WebUi]:
    nodes = TwoNodes(remediation_runs=())
    async with serving(nodes) as port:
        yield WebUi(nodes, browser, port)
        await asyncio.to_thread(browser.open, "about:blank")
    assert await asyncio.to_thread(browser.errors) == []


async def horizontal_overflow(page: Page) -> int:
    return await page.run("return document.documentElement.scrollWidth - document.documentElement.clientWidth")


@pytest.mark.parametrize("width", [360, 1280])
async def test_list_shows_healthy_checks_and_updates_when_they_fail(ui: WebUi, width: int) -> None:
    page = await ui.open(width=width)
    await page.wait_for_texts(NAMES, ["db", "disk", "shop"])
    assert await page.tab() == ("good", "✔ 3 checks are healthy")
    await page.wait_for_text(".availability", "%")
    assert await page.texts(".value") == ["disk 25% free", "size 3.0 MiB", "wait 250 ms", "expiry in 3 days", "jobs (mail) 1,200"]
    assert (await page.text(".latency"), await page.text(".availability")) == ("2.0 ms", "99.999%")
    assert await page.run("const bar = document.querySelector('.gauge'); return bar.firstChild.offsetWidth / bar.offsetWidth") == 0.25
    assert await page.run("return document.querySelector('.line path:last-child').getAttribute('d')") == "M0.0 1.9L100.0 13.0h0"
    bars = await page.run(
        "return [...document.querySelector('.check .day').children].map((bar) => [bar.classList[0], bar.getBBox().x, bar.getBBox().height])"
    )
    assert bars == [["good", 20, 12], ["fair", 12, 18], ["bad", 8, 24], ["unknown", 16, 7], ["none", 0, 2]]
    assert await horizontal_overflow(page) == 0

    ui.nodes.local_checks = (DB, SHOP_DOWN)
    ui.nodes.remote_checks = (DISK_LOW,)
    await page.wait_for_texts(
        ".message", ["unhealthy for 60 s HTTP 503 unexpected_status", "degraded for 60 s disk says so", "healthy db says so"]
    )
    assert await page.tab() == ("bad", "✖ shop is unhealthy as seen by pg1 (+1)")
    assert await page.texts("#banner :is(.why, code, li strong)") == ["HTTP 503", "quorate check shop", "disk is degraded as seen by pg2"]
    assert await asyncio.to_thread(ui.browser.is_in_viewport, "#banner")
    assert await horizontal_overflow(page) == 0

    await page.press("#statuses [data-name=degraded]")
    assert await page.texts(NAMES) == ["disk"]
    await page.press("#clear")
    await page.type("UNEXPECTED pg1")
    assert await page.texts(NAMES) == ["shop"]


@pytest.mark.parametrize("width", [360, 1280])
async def test_hostile_text_is_escaped_and_does_not_overflow(ui: WebUi, width: int) -> None:
    hostile = replace(SHOP_DOWN, name=HOSTILE, kind=HOSTILE, sentence=HOSTILE, measurements=(Sample("hostile", 1, {"a": HOSTILE}),))
    ui.nodes.local_checks = (replace(hostile, name="a&b#c"),)
    ui.nodes.remote_checks = (hostile,)
    ui.nodes.problem = HOSTILE
    page = await ui.open("?check=a%26b%23c", width)
    await page.wait_for_texts(".log li", [HOSTILE])
    assert await page.texts(NAMES) == [HOSTILE, "a&b#c"]
    assert await horizontal_overflow(page) == 0
    await page.press(".facts summary")
    assert (await page.texts(".facts dd"))[-1] == HOSTILE
    assert await page.run("return document.images.length") == 0
    assert await horizontal_overflow(page) == 0


async def test_filters_are_kept_in_the_url_and_the_focus_survives_an_update(ui: WebUi) -> None:
    page = await ui.open("?node=pg1&type=http")
    await page.wait_for_texts(NAMES, ["shop"])
    await page.press("#type-filter option[value='']")
    await page.run("document.activeElement.blur()")
    await page.type("/says")

    async def is_in_url() -> bool:
        return await page.run("return location.search") == "?node=pg1&q=says"

    await eventually_async(is_in_url)
    await page.run("document.querySelector('[data-key=\"pg1/shop\"] summary').focus()")
    await page.type(ENTER)
    ui.nodes.local_checks = (DB, replace(SHOP, status="degraded"))
    await page.wait_for_texts(NAMES, ["shop", "db"])
    assert await page.run("const row = document.activeElement.parentNode; return [row.dataset.key, row.open]") == ["pg1/shop", True]


async def test_long_list_is_paginated_and_a_link_opens_its_check(ui: WebUi) -> None:
    ui.nodes.local_checks = tuple(replace(SHOP_DOWN, name=f"shop-{number}") for number in range(120))
    page = await ui.open("?check=shop-119")
    await page.wait_for_texts(NAMES, [f"shop-{number}" for number in (*range(50), 119)])
    assert (await page.texts("#verdicts li"))[3:] == ["and 116 more problems"]
    await page.wait_for_texts(".check[open] .facts summary", ["Stale data, read 10 min ago"])
    await page.press(".facts summary")
    assert (await page.texts(".facts dl > div"))[:2] == ["lsn 0/4145600", "memory › used 2.0 KiB"]  # noqa: RUF001
    await page.press("#more")
    assert len(await page.texts(NAMES)) == 121
    await page.press(".check:last-child summary")
    await page.wait_for_text(".report a", "pg2")
    assert await page.run("return document.querySelector('.report a').href") == "http://127.0.0.1:1/?check=disk"


async def test_node_without_a_page_is_named_without_a_link(ui: WebUi) -> None:
    ui.nodes.page = ""
    page = await ui.open("?node=pg2")
    await page.wait_for_texts(NAMES, ["disk"])
    await page.press(".check summary")
    await page.wait_for_text(".report", "pg2")
    assert await page.text(".report") == ("The measurements and the log are on pg2. To link to its web UI, set nodes.pg2.web_url.")
    assert await page.texts(".report a") == []


async def test_the_checks_of_a_silent_node_are_stale(ui: WebUi) -> None:
    ui.nodes.remote_checks = (replace(DB, name="far"),)
    ui.nodes.silent_s = 300.0
    ui.nodes.omitted = 7
    page = await ui.open("?node=pg2")
    await page.wait_for_texts(".result", ["stale, updated 5 min ago last result: healthy"])
    assert await page.texts("#statuses button") == ["All 1", "1 stale"]
    assert "7 checks of pg2" in await page.text("#check-notes")
    assert await page.tab() == ("fair", "! pg2 does not report its checks")


async def test_a_failing_check_is_listed_although_its_node_publishes_no_overview(ui: WebUi) -> None:
    ui.nodes.remote_checks = (DISK_LOW,)
    ui.nodes.publishes = False
    ui.nodes.problem = "no coordinator"
    page = await ui.open()
    await page.wait_for_texts(NAMES, ["disk", "db", "shop"])
    assert await page.text(".result") == "degraded for 60 s disk says so"
    assert "no coordinator" in await page.text("#check-notes")


@pytest.mark.parametrize("width", [360, 1280])
async def test_period_applies_to_the_figures_the_outages_and_the_downloads(ui: WebUi, width: int) -> None:
    ui.nodes.objective = Objective(0.999, ObjectiveState.MISSED, 2592, -61)
    page = await ui.open("?check=db", width)
    await page.wait_for_text(".check .availability", "99.999%")
    await page.press("#period option[value='30d']")
    await page.wait_for_text(".check .availability", "50.000%")
    assert (await page.texts(".check .result .value"))[:2] == ["objective 99.9% missed", "budget left -1m 1s of 43m 12s"]
    await page.wait_for_texts(".check .outages :is(b, span)", ["1m 30s", HOSTILE])
    assert await page.run("return document.querySelector('#downloads a').search") == "?period=30d&format=csv"
    assert await horizontal_overflow(page) == 0

    page = await ui.open("?period=2026-02-01..2026-02-28", width)
    await page.wait_for_text(".check .availability", "50.000%")
    query = ui.nodes.uptime_queries[-1]
    assert (query.start_ms, query.end_ms - query.start_ms, query.bars) == (
        1000 * time.mktime((2026, 2, 1, *[0] * 5, -1)),
        28 * 86_400_000,
        28,
    )
    assert await horizontal_overflow(page) == 0


async def test_labels_group_the_checks_and_a_silenced_check_is_no_incident(ui: WebUi) -> None:
    ui.nodes.local_checks = (replace(DB, labels={"team": "data"}), replace(SHOP_DOWN, labels={"team": "web"}))
    ui.nodes.remote_checks = (DISK_LOW,)
    page = await ui.open("?check=shop")
    listed = f".check-group :first-child, {NAMES}"
    await page.wait_for_texts(listed, ["team: web", "shop", "without team", "disk", "team: data", "db"])
    await page.press(".check[open] .actions button")
    await page.press("#order-go")
    await page.wait_for_texts(listed, ["without team", "disk", "team: web", "shop", "team: data", "db"])
    assert [silence.check for silence in ui.nodes.silences.active()] == ["shop"]
    assert await page.texts("#statuses button") == ["All 3", "1 degraded", "1 silenced", "1 healthy"]
    assert (await page.tab())[0] == "fair"
    await page.press("#order-leave")
    await page.press("#group-by option[value='-']")
    await page.wait_for_texts(listed, ["disk", "shop", "db"])


async def test_silence_of_a_healthy_check_and_long_names_are_legible_on_a_phone(ui: WebUi) -> None:
    ui.nodes.local_checks = (replace(SHOP, name="paymentgatewayfrankfurt", kind="cloudspace"),)
    await ui.nodes.silences.start(["paymentgatewayfrankfurt"], WALL_S + 1200, "anna", "the provider moves to a new data centre")
    page = await ui.open(width=360)
    await page.wait_for_texts("#statuses button", ["All 2", "1 silenced", "2 healthy"])
    assert await page.text(".silence") == "silenced for another 20 min by anna: the provider moves to a new data centre"
    assert await page.run("const note = document.querySelector('.silence'); return note.getBoundingClientRect().right") <= 360
    lines = "const name = new Range(); name.selectNodeContents(document.querySelector(arguments[0])); return name.getClientRects().length"
    assert await page.run(lines, ".check:has(.silence) strong") == 1
    await page.press("#statuses [data-name=silenced]")
    assert await page.texts(NAMES) == ["paymentgatewayfrankfurt"]
