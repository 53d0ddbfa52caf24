"""Tests of the web UI during a rollout through real proxies."""

import asyncio

import pytest

from tests.plugins.left_out import require_part
from tests.servers.browser import Browser, Page
from tests.servers.traffic import ROLLOUT, shop_behind

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]


async def test_the_page_shows_the_weights_the_rollout_and_a_proxy_that_differs(tmp_path):
    with Browser(require_part("Chromium")) as browser:
        async with shop_behind("haproxy", tmp_path, rollout=ROLLOUT | {"steps": [25, 100], "hold": "30m"}) as shop:
            page = Page(browser)
            await asyncio.to_thread(browser.open, f"http://{shop.api['ops']}/")
            _, job = await shop.rollout("--detach", "--reason", "<b>v1.4</b>")
            proxies = [f"proxy on {node} blue 75 %, green 25 %" for node in shop.proxies]
            await page.wait_for_texts("#traffic li", ["blue 75 %, healthy", "green 25 %, healthy; last rollout: <b>v1.4</b>", *proxies])
            await page.wait_for_text("#traffic", f"quorate job abort {job['identity']}")
            widths = await page.run("return [...document.querySelectorAll('.weights span')].map((one) => one.offsetWidth)")
            assert widths[0] / sum(widths) == pytest.approx(0.75, abs=0.01)

            shop.proxies["edge2"].kill()
            await page.wait_for_text("#banner", "a proxy may not have the wanted weights")
            for width, height in ((360, 740), (1280, 800)):
                await asyncio.to_thread(browser.size, width, height)
                assert not await page.run("return document.documentElement.scrollWidth > innerWidth")
