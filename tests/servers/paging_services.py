"""Substitutes for PagerDuty, Opsgenie, Slack, Discord and Telegram, which enforce the limits that those services document.

They are reached through an HTTP proxy on loopback, so their real URLs are used and no request leaves the machine.
"""

import asyncio
import html
import re
import ssl
import time
import uuid
from collections import defaultdict
from contextlib import asynccontextmanager, suppress

import trustme
from aiohttp import web

APPRISE_URLS = {
    "pagerduty": "pagerduty://integrationkey0123456789@apikey0123456789",
    "opsgenie": "opsgenie://apikey0123456789",
    "slack": "slack://T00000000/B00000000/hunter2hunter2hunter2?blocks=yes",
    "discord": f"discord://123456789012345678/{'t' * 64}",
    "telegram": "tgram://123456789:abcdefg_hijklmnop/12345",
}
WEBHOOK_URLS = {
    "slack-webhook": "https://hooks.slack.com/services/T00000000/B00000000/webhook",
    "discord-webhook": "https://discord.com/api/webhooks/123456789012345678/webhook/slack",
}
HOSTS = ("events.pagerduty.com", "api.opsgenie.com", "hooks.slack.com", "discord.com", "api.telegram.org")
PAGERDUTY_EVENTS_PER_MINUTE = 120


class PagingServices:
    """`texts` has what each service has accepted, `incidents` the open ones by key, and `refusals` the reason of each refusal."""

    def __init__(self):
        self.proxy = ""
        self.texts = defaultdict(list)
        self.incidents = {"pagerduty": {}, "opsgenie": {}}
        self.refusals = []
        self.forbidden_word = None
        """A request that contains it is refused, as by a web application firewall."""
        self._event_times = []

    def open_incidents(self, service):
        return sorted(self.incidents[service].values())

    async def answer(self, request):
        body = await request.json()
        handlers = dict(zip(HOSTS, (self._pagerduty, self._opsgenie, self._slack, self._discord, self._telegram), strict=True))
        try:
            if self.forbidden_word and self.forbidden_word in await request.text():
                raise web.HTTPForbidden(reason="forbidden word")
            return handlers[request.host](request, body)
        except web.HTTPClientError as refusal:
            self.refusals.append(f"{request.host}: {refusal.reason}")
            raise

    def _pagerduty(self, _request, body):
        self._event_times = [*(at for at in self._event_times if time.monotonic() - at < 60), time.monotonic()]
        if len(self._event_times) > PAGERDUTY_EVENTS_PER_MINUTE:
            raise web.HTTPTooManyRequests
        key = _limited("dedup_key", body.get("dedup_key") or str(uuid.uuid4()), 255)
        if body["event_action"] == "resolve":
            self.incidents["pagerduty"].pop(key, None)
        else:
            self._open("pagerduty", key, _limited("summary", body["payload"]["summary"], 1024))
        return web.json_response({"status": "success", "dedup_key": key}, status=202)

    def _opsgenie(self, request, body):
        """Requests are processed later, so the response has no alert ID, and closing an unknown alert is accepted too."""
        if closed := re.fullmatch("/v2/alerts/(.+)/close", request.path):
            if request.query.get("identifierType") == "alias":
                self.incidents["opsgenie"].pop(closed[1], None)
        else:
            _limited("message", body["message"], 130)
            alias = _limited("alias", body.get("alias") or str(uuid.uuid4()), 512)
            self._open("opsgenie", alias, _limited("description", body["description"], 15000))
        return web.json_response({"result": "Request will be processed", "requestId": str(uuid.uuid4())}, status=202)

    def _open(self, service, key, text):
        """An event for an open incident pages nobody."""
        if key not in self.incidents[service]:
            self.incidents[service][key] = text
            self.texts[service].append(text)

    def _slack(self, request, body):
        blocks = [block for attachment in body.get("attachments", ()) for block in attachment.get("blocks", ())]
        limits = {"header": 150, "section": 3000}
        texts = [_limited(block["type"], block["text"]["text"], limits[block["type"]]) for block in blocks if block["type"] in limits]
        name = "slack-webhook" if request.path.endswith("webhook") else "slack"
        self.texts[name].append("\n".join(texts) or _limited("text", body["text"], 40000))
        return web.Response(text="ok")

    def _discord(self, request, body):
        name, field = ("discord-webhook", "text") if request.path.endswith("/slack") else ("discord", "content")
        self.texts[name].append(_limited(field, body[field], 2000))
        return web.Response(status=204)

    def _telegram(self, _request, body):
        self.texts["telegram"].append(_limited("text", html.unescape(re.sub("<[^>]*>", "", body["text"])), 4096))
        return web.json_response({"ok": True})


def _limited(name, text, limit):
    if len(text) > limit:
        raise web.HTTPBadRequest(reason=f"{name} has {len(text)} characters, more than {limit}")
    return text


@asynccontextmanager
async def paging_services(ca_file):
    """Run the substitutes and their proxy, and write the certificate of their CA to `ca_file`."""
    services = PagingServices()
    ca = trustme.CA()
    ca.cert_pem.write_to_path(ca_file)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    ca.issue_cert(*HOSTS).configure_cert(context)
    runner = web.ServerRunner(web.Server(services.answer))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()

    async def copy(reader, writer):
        with suppress(OSError):
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()
        writer.close()

    async def tunnel(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        from_service, to_service = await asyncio.open_connection(*runner.addresses[0])
        writer.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
        await asyncio.gather(copy(reader, to_service), copy(from_service, writer))

    proxy = await asyncio.start_server(tunnel, "127.0.0.1", 0)
    services.proxy = f"http://127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
    try:
        yield services
    finally:
        proxy.close()
        await runner.cleanup()
