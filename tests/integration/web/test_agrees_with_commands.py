"""A figure is computed once: the page of a real agent, in a real browser, must show what the command line's JSON has."""

import asyncio
import json
import re
import signal
import time
from collections.abc import AsyncIterator
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from agent.demo.throwaway_postgres import free_port
from agent.monitoring.availability.recorder import Subject
from agent.monitoring.availability.spans import State, span_of
from agent.monitoring.availability.store import Changes, Store
from tests.polling import eventually_async
from tests.servers.browser import Browser, Page
from tests.servers.freezing import freeze
from tests.servers.small_site import NODES, Site, small_site

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]
UNITS_S = {"ms": 0.001, "min": 60, "s": 1, "m": 60, "h": 3600, "d": 86400}
QUANTITY = rf"([\d.]+) ?({'|'.join(UNITS_S)})\b"
RECORDED_S = {
    "nearly": ((0, 1000, "up"), (1000, 1001.7, "down"), (1001.7, 80_000, "up")),
    "long": ((0, 2000, "up"), (2000, 2141, "down"), (2141, 80_000, "up")),
    "interrupted": ((0, 3000, "up"), (3000, 3014, "down"), (3109, 3123.2, "down"), (3123.2, 80_000, "up")),
}
"""A past day of each check. The gap in an outage is a restart of the agent."""


def durations_s(text: str) -> list[float]:
    """Return each duration in the text, whichever way it is written."""
    found = re.finditer(rf"{QUANTITY}(?: {QUANTITY})?", text)
    return [sum(float(number) * UNITS_S[unit] for number, unit in re.findall(QUANTITY, match[0])) for match in found]


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    """Provide agents whose checks all fail, except `shop`."""
    check = {"type": "tcp", "address": f"127.0.0.1:{free_port()}", "on": ["n1"], "every": "500ms", "objective": "99.995%"}
    async with small_site(tmp_path, dict.fromkeys(RECORDED_S, check)) as running:
        yield running


async def json_of(site: Site, node: str, *arguments: str) -> Any:
    _, output = await site.quorate(node, *arguments, "--output", "json")
    return json.loads(re.sub(r"(?m)^warning: .*\n", "", output))


async def opened(browser: Browser, site: Site, node: str, query: str = "") -> Page:
    page = Page(browser)
    await asyncio.to_thread(browser.size, 1280, 800)
    await asyncio.to_thread(browser.open, f"http://{site.api[node]}/{query}")
    await page.wait_for_text("[data-key='n1/long'] .result", "unhealthy for")
    return page


async def test_availability_and_durations_after_a_restart(site: Site, browser: Browser) -> None:
    day = (datetime.now().astimezone() - timedelta(days=2)).strftime("%Y-%m-%d")
    start_ms = 1000 * int(time.mktime(time.strptime(day, "%Y-%m-%d")))
    ended = [
        (
            Subject("check", name),
            span_of(State.HEALTHY, *times_ms) if state == "up" else span_of(State.UNHEALTHY, *times_ms, "timeout", "no"),
        )
        for name, spans in RECORDED_S.items()
        for from_s, to_s, state in spans
        for times_ms in [(start_ms + round(1000 * from_s), start_ms + round(1000 * to_s))]
    ]
    await site.until("n1", lambda status: all(status.wall_s - (check.since_wall_s or status.wall_s) > 15 for check in status.checks))
    await site.agents.supervisor.stop("n1")
    store = Store(site.agents.directory / "state/n1", {}, 0)
    store.save(Changes(ended, (), {}, [subject for subject, _ in ended], round(1000 * time.time())))
    site.start_again("n1")
    await site.healthy_group("n1")

    page = await opened(browser, site, "n1", f"?period={day}..{day}")
    report = await json_of(site, "n1", "uptime", "--period", day)
    await page.wait_for_text("#uptime-outages summary", f"{sum(subject['outages'] for subject in report['subjects'])} outages")
    await page.press("#uptime-outages summary")
    assert len(report["outages"]) == len(RECORDED_S)
    for outage, text in zip(report["outages"], await page.texts("#uptime-outages b"), strict=True):
        expected_s = dict.fromkeys((round(outage["end_wall_s"] - outage["start_wall_s"], 1), outage["down_s"]))
        assert durations_s(text) == pytest.approx(list(expected_s), abs=0.5), text
    for subject in (subject for subject in report["subjects"] if subject["name"] in RECORDED_S):
        row = f"[data-key='n1/{subject['name']}']"
        shown = float((await page.text(f"{row} .availability b")).partition("%")[0])
        assert 0 <= 100 * subject["availability_ratio"] - shown < 0.001, subject
        objective, budget = await page.texts(f"{row} .result .value")
        assert objective == f"objective 99.995% {subject['objective']['state']}"
        assert durations_s(budget) == pytest.approx([abs(subject["objective"][key]) for key in ("budget_left_s", "budget_s")], abs=0.5)

    (outage,) = (await json_of(site, "n1", "uptime", "long", "--period", "1h"))["outages"]
    for node in ("n1", "n2"):
        began_s = time.time()
        page = await opened(browser, site, node)
        (failing_s,) = durations_s(await page.text("[data-key='n1/long'] .message b"))
        assert began_s - 10 <= outage["start_wall_s"] + failing_s <= time.time() + 1, node


async def test_verdicts_counts_and_history_until_the_agent_hangs(site: Site, browser: Browser) -> None:
    await site.agents.supervisor.stop(first := (await site.healthy_group("n1")).leader, signal.SIGKILL)
    node = next(node for node in NODES if node != first)
    await site.until(node, lambda status: status.groups[0].leader != first and status.groups[0].writes.taken)
    site.start_again(first)
    await site.healthy_group(node)
    for command in (("switchover", "main"), ("silence", "shop", "--for", "1h", "-r", "upgrade"), ("remediation", "pause", "-r", "audit")):
        code, output = await site.quorate(node, *command)
        assert code == 0, output
    await site.healthy_group(node)
    page = await opened(browser, site, node)

    async def shows_the_verdicts() -> bool:
        verdicts = await json_of(site, node, "status", "--check")
        problems = [verdict["sentence"] for verdict in verdicts if verdict["level"] != "good"]
        shown = [await page.text("h1"), *await page.texts("#verdicts strong")]
        return shown == [f"{problems[0]} (and {len(problems) - 1} more problems)", *problems[1:4]]

    await eventually_async(shows_the_verdicts)
    history = (await json_of(site, node, "history"))["history"]["main"]
    failovers = [entry for entry in history if entry["previous_leader"] not in (None, entry["leader"]) and entry["reason"] != "switchover"]
    await page.wait_for_text("#failovers", f"main: {len(failovers)} failover")
    assert durations_s((await page.text("#failovers")).partition(" ago, ")[2])[0] == pytest.approx(failovers[-1]["duration_s"], abs=0.01)
    downtimes_s = [durations_s(text)[0] for text in await page.texts(".past > .changes > li > span")]
    assert downtimes_s == pytest.approx([entry["duration_s"] for entry in history[:-3:-1]], abs=0.01)

    status = await json_of(site, node, "status")
    healthy = sum(check["status"] == "healthy" for check in status["checks"]) + sum(other["healthy_checks"] for other in status["others"])
    counts = [f"All {healthy + len(RECORDED_S)}", f"{len(RECORDED_S)} unhealthy", f"{len(NODES)} silenced", f"{healthy} healthy"]
    await page.wait_for_texts("#statuses button", counts)
    assert status["remediations"]["paused"] in await page.text("#banner")
    assert f"{status['silences'][0]['who']}: upgrade" in await page.text(f"[data-key='{node}/shop']")
    await page.wait_for_text("article", f"Failover to {status['groups'][0]['heirs'][0]} is ")

    await page.press(".orders button")
    freeze(site.agents.pid(node))
    for _ in range(2):
        await page.confirm()
    await page.wait_for_text("#order-answer", "This agent is unreachable. Nothing was sent.")
    await page.press("#order-leave")
    await page.wait_for_text("body", "This agent is unreachable")
    assert not re.findall("healthy|ready", f"{await page.text('body')} {(await page.tab())[1]}")
