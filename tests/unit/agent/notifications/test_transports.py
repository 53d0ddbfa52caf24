import os
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trustme
from aiohttp import web
from pydantic import SecretStr

from agent.configuration.sections.notifications import Channel, Webhook
from agent.notifications import transports as transports_module
from agent.notifications.notices import Message, Notice, Stage, build_message
from agent.notifications.transports import AppriseTransport, DeliveryResult, WebhookTransport, _for_each_recipient, send_to_all
from agent.reporting.status import Level
from tests.polling import eventually_async
from tests.servers.misbehaving import answering, hung, refused
from tests.servers.webhook_receiver import Receiver, receiving

WALL_S = 1_800_000_000.0
NOTICE = Notice("group.no_writes", "main", Stage.BEGAN, Level.BAD, "main takes <no> writes", WALL_S, "pg1 is down")
MESSAGE = build_message("m1", "pg2", WALL_S, "", (NOTICE,))


def webhook(url: str, **files: Path) -> WebhookTransport:
    return WebhookTransport(Webhook(url=SecretStr(url), **files), "pg2")


async def deliver(transport: WebhookTransport | AppriseTransport, message: Message = MESSAGE) -> DeliveryResult:
    """Send the message to the transport's only address, and return the result. Assert that the result does not reveal the secret."""
    (result,) = await send_to_all(transport, message, WALL_S)
    assert "hunter2" not in repr(result)
    return result


async def test_webhook_receives_json_at_its_node_url_with_headers_from_a_file(tmp_path: Path) -> None:
    (tmp_path / "headers").write_text("\ufeffAuthorization: Bearer hunter2\r\n")
    async with receiving() as receiver:
        result = await deliver(webhook(f"{receiver.url}/{{node}}", headers_file=tmp_path / "headers"))
        assert result == DeliveryResult(f"webhook at 127.0.0.1:{receiver.port}", is_delivered=True, sentence="HTTP 200: ok")
        assert receiver.accepted[0]["text"] == "[CRITICAL] main takes &lt;no&gt; writes: pg1 is down"
        assert {"Authorization": "Bearer hunter2", "Content-Type": "application/json"}.items() <= receiver.request_headers[0].items()
        assert receiver.paths == ["/hooks/hunter2/pg2"]


async def test_webhook_url_can_be_read_from_a_file(tmp_path: Path) -> None:
    file = tmp_path / "url"
    transport = WebhookTransport(Webhook(url_file=file), "pg2")
    assert (await deliver(transport)).sentence == f"cannot read {file}: No such file or directory"
    file.write_text("anna:hunter2\n")
    assert (await deliver(transport)).sentence == f"{file}: expected one HTTP or HTTPS URL without credentials"
    async with receiving() as receiver:
        file.write_text(f"{receiver.url}\r\n")
        assert (await deliver(transport)).is_delivered


@pytest.mark.parametrize(
    ("status", "text", "sentence"),
    [
        (500, "no_service", "HTTP 500: no_service"),
        (404, "nothing at /hooks/hunter2", "HTTP 404: nothing at /hooks/********"),
        (200, '{"ok":false,"error":"channel_not_found"}', 'HTTP 200: {"ok":false,"error":"channel_not_found"}'),
        (302, "", "HTTP 302, a redirect. Configure the URL that it redirects to"),
        (500, "x" * (2 << 20), f"HTTP 500: {'x' * 199}…"),
    ],
    ids=["500", "quotes the address", "error in the body", "redirect", "huge"],
)
async def test_rejected_delivery_reports_the_http_status_and_follows_no_redirect(status: int, text: str, sentence: str) -> None:
    async with receiving() as receiver, receiving() as redirect_target:
        receiver.status = status
        receiver.text = text
        receiver.headers = {"Location": redirect_target.url}
        result = await deliver(webhook(receiver.url))
        assert (result.is_delivered, result.sentence) == (False, sentence)
        assert redirect_target.bodies == []


async def test_delivery_to_a_hanging_garbled_or_closed_endpoint_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transports_module, "WEBHOOK_TIMEOUT_S", 0.2)
    async with hung() as hung_port, answering(b"\x00garbage\r\n\r\n") as garbage_port:
        assert (await webhook(f"http://127.0.0.1:{hung_port}/hunter2").post({}, 0.2)).sentence.endswith("0.2 s")
        assert not (await deliver(webhook(f"http://127.0.0.1:{garbage_port}/hunter2"))).is_delivered
    with refused() as port:
        assert (await deliver(webhook(f"http://127.0.0.1:{port}/hunter2"))).sentence.count("reach") == 1


@asynccontextmanager
async def tls_server(ca: trustme.CA) -> AsyncIterator[str]:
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


def apprise_transport(directory: Path, text: str) -> AppriseTransport:
    (directory / "ops.urls").write_text(text, newline="")
    return AppriseTransport(directory / "ops.urls")


def apprise_url(receiver: Receiver) -> str:
    return f"json://anna:hunter2@127.0.0.1:{receiver.port}/"


@pytest.mark.extended
async def test_delivery_is_reported_separately_for_each_url_in_the_file(tmp_path: Path) -> None:
    """The file has a byte order mark and CRLF line endings, as written by an editor on Windows."""
    async with receiving() as receiver, receiving() as broken:
        broken.status = 500
        with refused() as port:
            lines = (
                "# who is on call",
                apprise_url(receiver),
                "",
                apprise_url(broken),
                f"json://hunter2:hunter2@127.0.0.1:{port}/",
                "nonsense://hunter2",
            )
            results = await send_to_all(apprise_transport(tmp_path, "\ufeff" + "\r\n".join(lines)), MESSAGE, WALL_S)
        assert [(result.label, result.is_delivered, result.sentence) for result in results] == [
            ("json (line 2)", True, "accepted"),
            ("json (line 4)", False, "HTTP 500"),
            ("json (line 5)", False, "connection failed"),
            ("nonsense (line 6)", False, "Apprise does not support this URL"),
        ]
        assert "hunter2" not in repr(results)
        assert (receiver.accepted[0]["title"], receiver.accepted[0]["type"]) == ("[CRITICAL] main takes <no> writes", "failure")
        assert receiver.accepted[0]["message"] == "[CRITICAL] main takes <no> writes: pg1 is down"
        assert [result.is_unavailable for result in results] == [False, False, True, False]


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("\ufeff\r\n", "expected between 1 and 100 URLs, one per line"),
        ("json://a/\nhunter2\n", "expected an Apprise URL, such as json://HOST/PATH"),
        ("json://a/\n" * 101, "expected between 1 and 100 URLs, one per line"),
        ("json://a/\n" * 10000, "the file is larger than 64.0 KiB; expected a list of URLs"),
    ],
)
async def test_invalid_url_file_is_reported_and_nothing_is_sent(tmp_path: Path, text: str, sentence: str) -> None:
    result = await deliver(apprise_transport(tmp_path, text))
    assert (result.is_delivered, result.sentence.rpartition(".urls")[2].partition(" ")[2]) == (False, sentence)
    assert "No such file" in (await deliver(AppriseTransport(tmp_path / "none"))).sentence


@pytest.mark.extended
async def test_hanging_apprise_process_is_killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transports_module, "APPRISE_TIMEOUT_S", 2.0)
    async with hung() as port:
        result = await deliver(apprise_transport(tmp_path, f"json://127.0.0.1:{port}/hunter2?rto=600"))
        assert (result.label, result.sentence) == ("Apprise", "Apprise timed out after 2 s and was killed")
    children = Path(f"/proc/{os.getpid()}/task/{os.getpid()}/children")
    await eventually_async(lambda: "apprise_child" not in "".join(_command_line(pid) for pid in children.read_text().split()))


def _command_line(pid: str) -> str:
    try:
        return Path(f"/proc/{pid}/cmdline").read_text()
    except OSError:
        return ""


@pytest.mark.extended
@pytest.mark.parametrize("is_trusted", [False, True])
async def test_apprise_trusts_the_systems_certificates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_trusted: bool) -> None:
    ca = trustme.CA()
    (ca if is_trusted else trustme.CA()).cert_pem.write_to_path(tmp_path / "system.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    monkeypatch.delenv("REQUESTS_CA_BUNDLE", raising=False)
    async with tls_server(ca) as url:
        results = [await deliver(webhook(url)), await deliver(apprise_transport(tmp_path, url.replace("https", "jsons")))]
    assert [(result.is_delivered, "certificate" in result.sentence) for result in results] == [(is_trusted, not is_trusted)] * 2


@pytest.mark.extended
async def test_both_transports_use_the_channels_proxy(tmp_path: Path) -> None:
    async with receiving() as proxy:
        with refused() as port:
            (tmp_path / "urls").write_text(f"json://127.0.0.1:{port}/")
            for target in ({"webhook": {"url": f"http://127.0.0.1:{port}/"}}, {"urls_file": tmp_path / "urls"}):
                channel = Channel.model_validate({**target, "proxy": f"http://anna:hunter2@127.0.0.1:{proxy.port}"})
                assert (await deliver(transports_module.build_transport(channel, "pg2"))).is_delivered
    assert [(headers["Host"], "Proxy-Authorization" in headers) for headers in proxy.request_headers] == [(f"127.0.0.1:{port}", True)] * 2


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("to=a@x.test,b%40x.test&mode=insecure", ["to=a@x.test&mode=insecure", "to=b%40x.test&mode=insecure"]),
        ("reply_to=a@x.test,b@x.test", None),
        ("to=a@x.test,b@x.test&cc=c@x.test", None),
        ("to=Doe, Jo <a@x.test>", None),
    ],
)
def test_each_recipient_of_an_email_is_an_address_of_its_own(query, expected) -> None:
    base = "mailto://mail.example.test?from=q@x.test&"
    assert _for_each_recipient(base + query) == [base + each for each in expected or [query]]
