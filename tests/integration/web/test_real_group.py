"""Tests of the web UI for a real group during a failover, a pause, a crash while paused, a lost host and a write outage.

In each state the verdict and the next step must be visible without scrolling, on a phone and on a desktop. This test also takes the
screenshots in docs/status.md: `PICTURES=docs/images .venv/bin/python -m pytest tests/integration/web/test_real_group.py` replaces the
screenshots that exist in that directory, or writes all of them if it is empty.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path

import pytest

from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.browser import Browser
from tests.servers.browser import Page as BrowserPage
from tests.servers.redis_group import RedisGroup, running_redis_group

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(300)]
PHONE = (360, 740)
DESKTOP = (1280, 800)
TOKEN = "a-token-of-annas-own"
TIMEOUT_S = 60.0


class Page:
    """The web UI of one agent, open in a browser."""

    def __init__(self, browser: Browser, group: RedisGroup) -> None:
        self._browser = browser
        self._group = group
        self._screenshot_dir = Path(os.environ["PICTURES"]) if "PICTURES" in os.environ else None
        self._existing_screenshots = set() if self._screenshot_dir is None else {file.name for file in self._screenshot_dir.iterdir()}

    async def _in_thread[T](self, function: Callable[..., T], *arguments: object) -> T:
        return await asyncio.to_thread(function, *arguments)

    async def open(self, node: str) -> None:
        await self._in_thread(self._browser.open, f"http://{self._group.api[node]}/")

    async def assert_shows(self, name: str, level: str, *texts: str, command: str = "") -> None:
        """Wait until the open page shows this state without a reload, then assert that it is visible at each screen size."""

        async def is_shown() -> bool:
            text = " ".join((await self._in_thread(self._browser.text, "main")).split())
            return await self._level() == level and all(expected in text for expected in (*texts, command))

        await eventually_async(
            is_shown, TIMEOUT_S, f"{name}: {level}, {texts}, {command}\n{await self._in_thread(self._browser.text, 'body')}"
        )
        for width, height in (PHONE, DESKTOP):
            await self._in_thread(self._browser.size, width, height)
            assert await self._in_thread(self._browser.is_in_viewport, "h1"), f"{name}, {width}"
            assert await self._in_thread(self._browser.is_in_viewport, ".step code") is bool(command), f"{name}, {width}"
            assert not await self._in_thread(self._browser.run, "return document.documentElement.scrollWidth > innerWidth"), (
                "nothing is cut off"
            )
            await self._screenshot(f"{name.replace(' ', '-')}-{width}.webp")
        assert await self._in_thread(self._browser.errors) == []

    async def wait_until_unhealthy(self, check: str) -> None:
        """Wait until the check is listed as unhealthy on every node, with its latency graph."""
        script = "return [...document.querySelectorAll('.check[data-status=unhealthy]:has(.line)')].map((row) => row.dataset.key)"

        async def is_listed() -> bool:
            return await self._in_thread(self._browser.run, script) == [f"{node}/{check}" for node in sorted(self._group.api)]

        await eventually_async(is_listed, TIMEOUT_S, f"{check} is unhealthy on every node")

    async def _level(self) -> object:
        return await self._in_thread(self._browser.run, "return document.getElementById('banner').dataset.level")

    async def _screenshot(self, file: str) -> None:
        if self._screenshot_dir is not None and (file in self._existing_screenshots or not self._existing_screenshots):
            await self._in_thread(self._browser.screenshot, self._screenshot_dir / file)

    async def submit_request(self, label: str, reason: str) -> None:
        """Click an action button, enter a reason and a token, confirm, and wait for the result."""
        run_script = partial(self._in_thread, self._browser.run)
        await run_script("[...document.querySelectorAll('.orders button')].find((one) => one.textContent === arguments[0]).click()", label)
        for field, value in (("why", reason), ("token", TOKEN)):
            await run_script("document.querySelector('#order form').elements[arguments[0]].value = arguments[1]", field, value)
        for _ in range(2):
            await BrowserPage(self._browser).confirm()

        async def response_text() -> str:
            return await self._in_thread(self._browser.text, "#order-answer")

        async def is_done() -> bool:
            return (await response_text()).startswith("Done")

        await eventually_async(is_done, TIMEOUT_S, "the request is carried out")
        await run_script("document.getElementById('order-leave').click()")


@pytest.fixture
async def shop() -> AsyncIterator[asyncio.Server]:
    """Provide a TCP server as the target of a check."""

    async def hang_up(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()

    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as server:
        yield server


@pytest.fixture
async def group(redis_binary: Path, tmp_path: Path, shop: asyncio.Server) -> AsyncIterator[RedisGroup]:
    tokens = tmp_path / "tokens.yaml"
    tokens.write_text(f"tokens: [{{name: anna, roles: [operator], token: {TOKEN}}}]")
    tokens.chmod(0o600)

    port = shop.sockets[0].getsockname()[1]
    check = {"type": "tcp", "address": f"127.0.0.1:{port}", "level": "liveness", "every": "1s", "rise": 1, "fall": 1, "severity": "warning"}
    sections = {"api": {"tokens_file": str(tokens)}, "checks": {"shop": check}}
    async with running_redis_group(redis_binary, tmp_path, sections=sections) as running:
        yield running


async def test_page_shows_the_problem_and_the_next_step_in_each_state(group: RedisGroup, shop: asyncio.Server) -> None:
    first = await group.wait_healthy()
    with Browser(require_part("Chromium")) as browser:
        page = Page(browser, group)
        witness = next(name for name in group.api if name != first)
        await page.open(witness)
        await page.assert_shows("well", "good", f"primary: {first}", "is ready (tested", "without the application's connection")

        group.kill(first)
        second = await group.leader(other_than=first)
        await page.assert_shows("just failed over", "good", f"primary: {second}", f"{second} replaced {first}", "promoted")
        await page.assert_shows("availability", "good", "cache accepts writes", "outages 1 down")

        await group.wait_healthy()
        await page.submit_request("Pause…", "kernel update")
        await page.assert_shows("paused", "fair", f"primary: {second}", "PAUSED", "anna", "kernel update", command="quorate resume cache")

        group.kill(second)
        await page.assert_shows("paused with a dead leader", "bad", "WRITE OUTAGE", command="quorate resume cache")

        await page.submit_request("Resume…", "done")
        await group.leader()
        third = await group.wait_healthy()
        last = next(name for name in group.api if name not in {first, third})
        await page.open(last)
        await page.assert_shows("well again", "good", f"primary: {third}")

        await page.submit_request("Switch over…", "disk swap")
        third = await group.wait_healthy()
        last = next(name for name in group.api if name != third)
        await page.open(last)
        await page.assert_shows("switched over", "good", f"primary: {third}", f"switchover to {third}", "anna: disk swap")

        shop.close()
        await page.wait_until_unhealthy("shop")
        await page.assert_shows("a check fails", "fair", "shop is unhealthy", command="quorate check shop")

        standby = next(name for name in group.api if name not in {third, last})
        kill_host(group, standby)
        await page.assert_shows("a standby is down", "fair", f"primary: {third}", "unreachable", command="systemctl start quorate-agent")

        kill_host(group, third)
        lost_nodes = " and ".join(sorted((standby, third)))
        await page.assert_shows(
            "write outage", "bad", "WRITE OUTAGE", f"{lost_nodes} are unreachable", command="systemctl start quorate-agent"
        )


def kill_host(group: RedisGroup, name: str) -> None:
    """Simulate the loss of a host by killing its agent and then its server."""
    group.end_agent(name)
    group.kill(name)
