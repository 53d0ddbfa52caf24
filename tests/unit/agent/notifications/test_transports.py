from __future__ import annotations

import os
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trustme
from aiohttp import web
from pydantic import SecretStr

from agent.configuration.notifications import Channel, Webhook
from agent.notifications import transports as notice_ways
from agent.notifications.notices import Message, Notice, Stage, build_message
from agent.notifications.transports import AppriseTransport, DeliveryResult, WebhookTransport
from agent.reporting.status import Level
from tests.polling import eventually_async
from tests.servers.misbehaving import answering, hung, refused
from tests.servers.notice_receiver import Receiver, receiving

WALL_S = 1_800_000_000.0
NOTICE = Notice("group.no_writes", "main", Stage.BEGAN, Level.BAD, "main takes <no> writes", WALL_S, "pg1 is down")
MESSAGE = build_message("m1", "pg2", WALL_S, "", (NOTICE,))


def hook(url: str, **files: Path) -> WebhookTransport:
    return WebhookTransport(Webhook(url=SecretStr(url), **files), "pg2")


async def say(way: WebhookTransport | AppriseTransport, message: Message = MESSAGE) -> DeliveryResult:
    """Send the message to the transport's only address, and return the result. Assert that the result does not reveal the secret."""
    (said,) = await way.send(message, WALL_S)
    assert "hunter2" not in repr(said)
    return said


async def test_a_webhook_gets_json_for_its_node_with_the_headers_of_a_file(tmp_path: Path) -> None:
    (tmp_path / "headers").write_text("\ufeffAuthorization: Bearer hunter2\r\n", encoding="utf-8")
    async with receiving() as people:
        said = await say(hook(f"{people.url}/{{node}}", headers_file=tmp_path / "headers"))
        assert said == DeliveryResult(f"webhook at 127.0.0.1:{people.port}", is_delivered=True, sentence="HTTP 200", address_hash="webhook")
        assert people.taken[0]["text"] == "[CRITICAL] main takes &lt;no&gt; writes: pg1 is down"
        assert {"Authorization": "Bearer hunter2", "Content-Type": "application/json"}.items() <= people.asked_with[0].items()
        assert people.paths == ["/hooks/hunter2/pg2"]


async def test_its_address_may_stand_in_a_file(tmp_path: Path) -> None:
    file = tmp_path / "url"
    way = WebhookTransport(Webhook(url_file=file), "pg2")
    assert (await say(way)).sentence == f"cannot read {file}: No such file or directory"
    file.write_text("anna:hunter2\n", encoding="utf-8")
    assert (await say(way)).sentence == f"{file}: expected one HTTP or HTTPS URL without credentials"
    async with receiving() as people:
        file.write_text(f"{people.url}\r\n", encoding="utf-8")
        assert (await say(way)).is_delivered


@pytest.mark.parametrize(
    ("status", "text", "sentence"),
    [
        (500, "no_service", "HTTP 500: no_service"),
        (404, "nothing at /hooks/hunter2", "HTTP 404"),
        (302, "", "HTTP 302, a redirect. Configure the URL that it redirects to"),
        (500, "x" * (2 << 20), f"HTTP 500: {'x' * 199}…"),
    ],
    ids=["500", "quotes the address", "redirect", "huge"],
)
async def test_what_refuses_says_why(status: int, text: str, sentence: str) -> None:
    async with receiving() as people, receiving() as elsewhere:
        people.status = status
        people.text = text
        people.headers = {"Location": elsewhere.url}
        said = await say(hook(people.url))
        assert (said.is_delivered, said.sentence) == (False, sentence)
        assert elsewhere.bodies == []


async def test_what_never_answers_or_speaks_nonsense_ends_in_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notice_ways, "WEBHOOK_TIMEOUT_S", 0.2)
    async with hung() as silent, answering(b"\x00garbage\r\n\r\n") as mad:
        assert (await hook(f"http://127.0.0.1:{silent}/hunter2").post({}, 0.2)).sentence.endswith("0.2 s")
        assert not (await say(hook(f"http://127.0.0.1:{mad}/hunter2"))).is_delivered
    with refused() as port:
        assert (await say(hook(f"http://127.0.0.1:{port}/hunter2"))).sentence.count("reach") == 1


@asynccontextmanager
async def behind_tls(ca: trustme.CA) -> AsyncIterator[str]:
    async def accept(_: web.BaseRequest) -> web.Response:
        return web.Response()

    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    ca.issue_cert("127.0.0.1").configure_cert(context)
    runner = web.ServerRunner(web.Server(accept))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
    yield f"https://127.0.0.1:{runner.addresses[0][1]}/hunter2"
    await runner.cleanup()


# ------------------------------------------------------------------ the real Apprise


def urls(folder: Path, text: str) -> AppriseTransport:
    (folder / "ops.urls").write_text(text, encoding="utf-8", newline="")
    return AppriseTransport(folder / "ops.urls")


def to(people: Receiver) -> str:
    return f"json://anna:hunter2@127.0.0.1:{people.port}/"


async def test_each_address_of_a_file_says_for_itself_whether_it_took_it(tmp_path: Path) -> None:
    """The file has a byte order mark and CRLF line endings, as written by an editor on Windows."""
    async with receiving() as people, receiving() as broken:
        broken.status = 500
        with refused() as port:
            lines = ("# who is on call", to(people), "", to(broken), f"json://hunter2:hunter2@127.0.0.1:{port}/", "nonsense://hunter2")
            said = await urls(tmp_path, "\ufeff" + "\r\n".join(lines)).send(MESSAGE, WALL_S)
        assert [(each.label, each.is_delivered, each.sentence) for each in said] == [
            ("json (line 2)", True, "accepted"),
            ("json (line 4)", False, "HTTP 500"),
            ("json (line 5)", False, "connection failed"),
            ("nonsense (line 6)", False, "Apprise does not support this URL"),
        ]
        assert "hunter2" not in repr(said)
        assert (people.taken[0]["title"], people.taken[0]["type"]) == ("[CRITICAL] main takes <no> writes", "failure")
        assert people.taken[0]["message"] == "[CRITICAL] main takes <no> writes: pg1 is down"
        again = await AppriseTransport(tmp_path / "ops.urls").send(MESSAGE, WALL_S, frozenset({said[0].address_hash}))
        assert [each.label for each in again] == [each.label for each in said[1:]]


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("\ufeff\r\n", "expected between 1 and 100 URLs, one per line"),
        ("json://a/\nhunter2\n", "expected an Apprise URL, such as json://HOST/PATH"),
        ("json://a/\n" * 101, "expected between 1 and 100 URLs, one per line"),
        ("json://a/\n" * 10000, "the file is larger than 64.0 KiB; expected a list of URLs"),
    ],
)
async def test_a_bad_file_is_named_and_nobody_is_told(tmp_path: Path, text: str, sentence: str) -> None:
    said = await say(urls(tmp_path, text))
    assert (said.is_delivered, said.sentence.rpartition(".urls")[2].partition(" ")[2]) == (False, sentence)
    assert "No such file" in (await say(AppriseTransport(tmp_path / "none"))).sentence


async def test_one_that_hangs_is_ended_whole(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notice_ways, "APPRISE_TIMEOUT_S", 2.0)
    async with hung() as port:
        said = await say(urls(tmp_path, f"json://127.0.0.1:{port}/hunter2?rto=600"))
        assert (said.label, said.sentence) == ("Apprise", "Apprise timed out after 2 s and was killed")
    children = Path(f"/proc/{os.getpid()}/task/{os.getpid()}/children")
    await eventually_async(lambda: "apprise_child" not in "".join(_words(pid) for pid in children.read_text().split()))


def _words(pid: str) -> str:
    try:
        return Path(f"/proc/{pid}/cmdline").read_text()
    except OSError:
        return ""


@pytest.mark.parametrize("is_trusted", [False, True])
async def test_apprise_trusts_the_systems_certificates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_trusted: bool) -> None:
    ca = trustme.CA()
    (ca if is_trusted else trustme.CA()).cert_pem.write_to_path(tmp_path / "system.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    monkeypatch.delenv("REQUESTS_CA_BUNDLE", raising=False)
    async with behind_tls(ca) as url:
        results = [await say(hook(url)), await say(urls(tmp_path, url.replace("https", "jsons")))]
    assert [(each.is_delivered, "certificate" in each.sentence) for each in results] == [(is_trusted, not is_trusted)] * 2


async def test_both_transports_use_the_channels_proxy(tmp_path: Path) -> None:
    async with receiving() as proxy:
        with refused() as port:
            (tmp_path / "urls").write_text(f"json://127.0.0.1:{port}/", encoding="utf-8")
            for target in ({"webhook": {"url": f"http://127.0.0.1:{port}/"}}, {"urls_file": tmp_path / "urls"}):
                channel = Channel.model_validate({**target, "proxy": f"http://anna:hunter2@127.0.0.1:{proxy.port}"})
                assert (await say(notice_ways.build_transport(channel, "pg2"))).is_delivered
    assert [(each["Host"], "Proxy-Authorization" in each) for each in proxy.asked_with] == [(f"127.0.0.1:{port}", True)] * 2
