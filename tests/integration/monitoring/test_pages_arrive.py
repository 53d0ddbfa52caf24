"""A page arrives at every kind of receiver, however many checks fail, and its resolution closes the incident."""

import asyncio
import json
import os
import sys
from contextlib import asynccontextmanager

import pytest
from aiohttp import web

from agent.demo.throwaway_postgres import free_port
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.paging_services import APPRISE_URLS, WEBHOOK_URLS, paging_services

pytestmark = pytest.mark.timeout(900)
INCIDENT_SERVICES = ("pagerduty", "opsgenie")
CHATS = ("slack", "discord", "telegram", *WEBHOOK_URLS)


class Site:
    """An agent with an HTTP check of each application. Those in `failing` respond with an error."""

    def __init__(self, directory, services):
        self.services = services
        self.failing = set()
        self.port = 0
        self._directory = directory
        self._api = f"127.0.0.1:{free_port()}"

    async def answer(self, request):
        return web.Response(status=503 if request.path.split("/")[1] in self.failing else 200)

    def configure(self, names):
        urls = self._directory / "pager.urls"
        urls.write_text("\n".join(APPRISE_URLS.values()))
        urls.chmod(0o600)
        channels = {"pager": {"urls_file": str(urls)}, **{name: {"webhook": {"url": url}} for name, url in WEBHOOK_URLS.items()}}
        tree = {
            "state_dir": str(self._directory / "state"),
            "nodes": {"one": {"api": self._api}},
            "coordination": {"local": {"path": str(self._directory / "coordinator.sqlite")}},
            "checks": {name: {"type": "http", "url": f"http://127.0.0.1:{self.port}/{name}/{'health/' * 20}"} for name in names},
            "notifications": {name: {**channel, "proxy": self.services.proxy} for name, channel in channels.items()},
        }
        (self._directory / "quorate.yaml").write_text(json.dumps(tree))

    async def quorate(self, *args, **options):
        environment = {**os.environ, "SSL_CERT_FILE": str(self._directory / "ca.pem"), "REQUESTS_CA_BUNDLE": ""}
        command = (sys.executable, "-m", "agent", *args, "--config", str(self._directory / "quorate.yaml"), "--node", "one")
        return await asyncio.create_subprocess_exec(*command, env=environment, **options)

    @asynccontextmanager
    async def running(self):
        with (self._directory / "agent.log").open("a") as log:
            agent = await self.quorate("agent", stdout=log, stderr=log)
        try:
            yield
        finally:
            agent.terminate()
            await agent.wait()

    async def wait_for_incidents(self, names, timeout_s=WAIT_LIMIT_S):
        """Wait until exactly these checks have an open incident at each service. No request may be refused meanwhile."""

        def are_open():
            assert not self.services.refusals
            found = (self.services.open_incidents(service) for service in INCIDENT_SERVICES)
            return all(len(texts) == len(names) and all(any(name in text for text in texts) for name in names) for texts in found)

        await eventually_async(are_open, timeout_s, f"{len(names)} incidents are open")

    async def wait_in_chats(self, *words):
        def have_arrived():
            return all(any(all(word in text for word in words) for text in self.services.texts[chat]) for chat in CHATS)

        await eventually_async(have_arrived, WAIT_LIMIT_S, f"every chat has a message with {words}")


@pytest.fixture
async def site(tmp_path):
    async with paging_services(tmp_path / "ca.pem") as services:
        site = Site(tmp_path, services)
        runner = web.ServerRunner(web.Server(site.answer))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0, backlog=1024).start()
        site.port = runner.addresses[0][1]
        yield site
        await runner.cleanup()


@pytest.mark.extended
@pytest.mark.parametrize("count", [1, 200])
async def test_every_problem_is_paged_and_its_resolution_closes_its_incident(site, count):
    """The problem that comes last is resolved last, by an agent that has restarted."""
    names = [f"app-{number:03}" for number in range(count)]
    site.configure([*names, "payments"])
    site.failing = {*names}
    async with site.running():
        await site.wait_for_incidents(names, WAIT_LIMIT_S + count)
        await site.wait_in_chats("CRITICAL", "app-")
        site.failing.add("payments")
        await site.wait_for_incidents([*names, "payments"])
        await site.wait_in_chats("CRITICAL", "payments")
        site.failing = {"payments"}
        await site.wait_for_incidents(["payments"], WAIT_LIMIT_S + count)
    site.failing = set()
    async with site.running():
        await site.wait_for_incidents([])
        await site.wait_in_chats("RESOLVED", "payments")
    assert [len(site.services.texts[service]) for service in INCIDENT_SERVICES] == [count + 1] * 2
    assert all(len(site.services.texts[chat]) < 10 for chat in CHATS)


async def test_test_notification_reaches_a_person_at_every_service(site):
    site.configure(["shop"])
    assert await (await site.quorate("notify", "test")).wait() == 0
    assert {service: "test notification" in "".join(texts) for service, texts in site.services.texts.items()} == dict.fromkeys(
        (*INCIDENT_SERVICES, *CHATS), True
    )


@pytest.mark.extended
async def test_page_whose_details_are_refused_arrives_without_them(site):
    site.services.forbidden_word = "HTTP 503"
    site.configure(["shop"])
    site.failing = {"shop"}
    async with site.running():
        await site.wait_in_chats("CRITICAL", "shop")
        await eventually_async(lambda: all("shop" in "".join(site.services.open_incidents(name)) for name in INCIDENT_SERVICES))
    assert {refusal.partition(": ")[2] for refusal in site.services.refusals} == {"forbidden word"}
