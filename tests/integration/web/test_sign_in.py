"""Tests that Chromium can sign in to the web UI at a non-loopback address, in a private network namespace."""

import asyncio

import pytest

from agent.reporting.metrics import Metrics
from agent.web.access import Access
from agent.web.server import make_app, serve
from tests.plugins.left_out import require_part
from tests.servers.browser import Browser, Page
from tests.servers.network_namespace import own_loopback
from tests.unit.agent.web.fake_agent import FakeAgent
from tests.unit.agent.web.test_access import READER, tokens

pytestmark = [pytest.mark.slow, pytest.mark.extended]
ADDRESS = "192.0.2.11"


async def sign_in(browser: Browser) -> None:
    """Sign in with a token in the URL, and assert that the page loads. Chromium uses such credentials only after a login challenge."""
    access = Access(tokens())
    server = await serve(make_app(FakeAgent().sources, Metrics(), access), ADDRESS, 8480)
    page = Page(browser)
    try:
        await asyncio.to_thread(browser.open, f"http://{ADDRESS}:8480/livez")
        assert await page.run("return fetch('/', {credentials: 'omit'}).then((response) => response.status)") == 401
        for credentials in (f"anna:{READER}@", ""):  # the browser remembers them
            await asyncio.to_thread(browser.open, f"http://{credentials}{ADDRESS}:8480/")
            await page.wait_for_text("#verdict", "pg-main")
            await page.wait_for_texts("#statuses button", ["All 2", "2 healthy"])
            status = await page.run("return import('/static/source.js').then((source) => source.readStatus())")
            assert status["node"] == "pg1"
        access.tokens = None
        await page.wait_for_text("#cause", "Reload the page to sign in again")
    finally:
        await server.close()


def test_token_is_accepted_as_the_password() -> None:
    chromium = require_part("Chromium")
    with own_loopback(ADDRESS), Browser(chromium) as browser:
        asyncio.run(sign_in(browser))  # a new event loop, whose threads start inside the network
