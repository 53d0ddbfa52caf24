import asyncio
import base64
import json
from collections.abc import Mapping
from pathlib import Path

import aiohttp
import pytest

from agent.configuration.tokens import Bearer, Role, TokenFile, Tokens
from agent.toolkit.reloading_files import ReloadingFile
from agent.web import local_client
from agent.web.access import Access
from tests.features import require_root
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.web.fake_agent import FakeAgent, HttpResponse, http_request, serving

READER = "reader-token-0123456789"
OPERATOR = "operator-token-0123456789"
SENDER = "sender-token-0123456789"
PAUSE_REQUEST = {"kind": "pause", "group": "pg-main"}
PROXIED = {"X-Forwarded-For": "192.0.2.9"}
DNS_REBINDING = {"Host": "evil.example"}


class FixedTokenFile(TokenFile):
    def __init__(self, *entries):
        self._file = ReloadingFile((), lambda: Tokens(entries))


def tokens() -> TokenFile:
    import hashlib  # noqa: PLC0415 - only used here

    def entry(token: str, name: str, role: Role) -> tuple[bytes, Bearer]:
        return hashlib.sha256(token.encode()).digest(), Bearer(name, frozenset({role}))

    return FixedTokenFile(entry(READER, "grafana", Role.READ), entry(OPERATOR, "anna", Role.OPERATOR), entry(SENDER, "am", Role.ALERTS))


def bearer(token: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token}"}


async def read_status(policy: Access, headers: Mapping[str, str], path: str = "/api/v1/status") -> int:
    async with serving(FakeAgent(), policy) as port:
        return (await http_request(port, path, headers=headers)).status


async def submit_pause(policy: Access, headers: Mapping[str, str]) -> tuple[HttpResponse, FakeAgent]:
    fake_agent = FakeAgent()
    async with serving(fake_agent, policy) as port:
        return await http_request(port, "/api/v1/intents", "POST", headers=headers, json=PAUSE_REQUEST), fake_agent


OPEN = Access()
WITH_TOKENS = Access(tokens())
PRIVATE = Access(tokens(), private=True)


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({}, 200),
        ({"Host": "localhost:8480"}, 200),
        (PROXIED, 401),
        ({"Forwarded": "for=192.0.2.9"}, 401),
        ({"Forwarded": 'for="[2001:db8::9]:4711"'}, 401),
        ({"CF-Connecting-IP": "2001:db8::9"}, 401),
        ({"X-Client": "unknown, 192.0.2.9:4711"}, 401),
        ({"Host": "192.0.2.11:8080"}, 401),
        ({"Host": "[::1"}, 401),
        ({"User-Agent": "Mozilla/5.0 (rv:140.0) Chrome/140.0.0.0", "If-Modified-Since": "Sat, 09 Jan 2027 20:14:11 GMT"}, 200),
        ({"Host": "127.0.0.1:9", "Origin": "http://127.0.0.1:9", "Referer": "http://127.0.0.1:9/"}, 200),
        (DNS_REBINDING, 401),
        ({"Origin": "http://evil.example"}, 401),
        (PROXIED | bearer(READER), 200),
        (PROXIED | bearer(OPERATOR), 200),
        (PROXIED | bearer("wrong"), 401),
        (bearer("wrong"), 401),
        (PROXIED | {"Authorization": "Basic " + base64.b64encode(f"me:{READER}".encode()).decode()}, 200),
        (PROXIED | {"Authorization": "Basic ????"}, 401),
    ],
)
async def test_reads_are_open_on_loopback_and_need_a_token_from_elsewhere(headers: dict[str, str], status: int) -> None:
    assert await read_status(WITH_TOKENS, headers) == status


@pytest.mark.parametrize("path", ["/livez", "/readyz", "/groups/pg-main/leader", "/metrics"])
async def test_probe_endpoints_need_no_token_unless_configured_as_private(path: str) -> None:
    assert await read_status(WITH_TOKENS, PROXIED, path) == 200
    assert await read_status(PRIVATE, PROXIED, path) == 401
    assert await read_status(PRIVATE, PROXIED | bearer(READER), path) == 200
    assert await read_status(PRIVATE, {}, path) == 200


async def test_write_needs_an_operator_token_even_on_loopback() -> None:
    for headers, status in (({}, 401), (bearer(READER), 403), (bearer("wrong"), 401), (bearer(OPERATOR), 202)):
        response, fake_agent = await submit_pause(WITH_TOKENS, headers)
        assert response.status == status
        assert bool(fake_agent.intents) is (status == 202)
        assert ("error" in json.loads(response.body)) is (status != 202)


async def test_write_does_not_accept_basic_auth_that_a_browser_may_cache() -> None:
    basic = {"Authorization": "Basic " + base64.b64encode(f"me:{OPERATOR}".encode()).decode()}
    response, _ = await submit_pause(WITH_TOKENS, basic)
    assert response.status == 401
    assert response.headers["WWW-Authenticate"] == "Bearer"


async def test_write_is_attributed_to_the_tokens_name() -> None:
    _, fake_agent = await submit_pause(WITH_TOKENS, bearer(OPERATOR))
    assert [i.who for i in fake_agent.intents.values()] == ["token anna"]


@pytest.mark.parametrize(("token", "status"), [(SENDER, 200), (OPERATOR, 200), (READER, 403), ("wrong", 401), (None, 401)])
async def test_sending_alerts_needs_the_alerts_or_operator_role(token: str | None, status: int) -> None:
    async with serving(FakeAgent(), WITH_TOKENS) as port:
        response = await http_request(port, "/api/v1/alerts", "POST", headers={} if token is None else bearer(token), json={"alerts": []})
    assert response.status == status


async def test_alerts_token_can_neither_read_nor_write() -> None:
    assert await read_status(WITH_TOKENS, PROXIED | bearer(SENDER)) == 403
    assert (await submit_pause(WITH_TOKENS, bearer(SENDER)))[0].status == 403


async def test_without_a_tokens_file_the_agents_own_user_may_write() -> None:
    response, fake_agent = await submit_pause(OPEN, {})
    assert response.status == 202
    assert next(iter(fake_agent.intents.values())).who.startswith("uid ")


@pytest.mark.parametrize("headers", [PROXIED, DNS_REBINDING, {"Origin": "http://evil.example"}])
async def test_without_a_tokens_file_proxied_or_cross_site_writes_are_forbidden(headers: dict[str, str]) -> None:
    response, fake_agent = await submit_pause(OPEN, headers)
    assert response.status == 403
    assert "tokens_file" in json.loads(response.body)["error"]
    assert not fake_agent.intents


@pytest.mark.parametrize(("uid", "sentence"), [(54321, "uid 54321"), (None, "cannot identify")])
async def test_without_a_tokens_file_other_local_users_cannot_write(
    uid: int | None, sentence: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fake_uid_of_peer(*_: object) -> int | None:
        return uid

    # A second user is not available everywhere; test_local_peer.py queries the real kernel.
    monkeypatch.setattr(local_client, "uid_of_peer", fake_uid_of_peer)
    response, fake_agent = await submit_pause(OPEN, {})
    assert response.status == 403
    assert sentence in json.loads(response.body)["error"]
    assert not fake_agent.intents


async def test_bearer_and_basic_challenges_are_separate_headers() -> None:
    async with serving(FakeAgent(), WITH_TOKENS) as port:
        response = await http_request(port, "/", headers=PROXIED)
    assert [value.split()[0] for name, value in response.headers.items() if name == "WWW-Authenticate"] == ["Bearer", "Basic"]


async def status_for_user(uid: int, port: int, path: str, header: str = "Accept: */*") -> int:
    """Send a request as another user, whom the agent identifies through the real kernel."""
    script = r'exec 3<> /dev/tcp/127.0.0.1/$0; printf "GET $1 HTTP/1.0\r\nHost: localhost\r\n$2\r\n\r\n" >&3; read -r _ s _ <&3; echo $s'
    process = await asyncio.create_subprocess_exec("bash", "-c", script, str(port), path, header, user=uid, cwd="/", stdout=-1)
    return int((await process.communicate())[0])


@pytest.mark.parametrize(("policy", "path", "status"), [(WITH_TOKENS, "/health", 401), (PRIVATE, "/metrics", 401), (OPEN, "/metrics", 200)])
async def test_with_a_tokens_file_another_local_user_needs_a_token(policy: Access, path: str, status: int) -> None:
    require_root()
    async with serving(FakeAgent(), policy) as port:
        assert await status_for_user(65534, port, path) == status
        assert await status_for_user(65534, port, "/api/v1/status") == status
        assert await status_for_user(0, port, "/api/v1/status") == 200
        if policy is not OPEN:
            assert await status_for_user(65534, port, "/api/v1/status", f"Authorization: Bearer {READER}") == 200


ANNAS_FILE = f"tokens: [{{name: anna, roles: [operator], token: {OPERATOR}}}]\n"
REVOCATIONS = {
    "edited": lambda file: file.write_text(ANNAS_FILE.replace(OPERATOR, READER)),
    "empty list": lambda file: file.write_text("tokens: []\n"),
    "no list": lambda file: file.write_text(f"tokens:\n# - {OPERATOR}\n"),
    "truncated": lambda file: file.write_text(""),
    "deleted": Path.unlink,
    "unusable": lambda file: file.chmod(0o644),
}


@pytest.fixture
def tokens_file(tmp_path: Path) -> Path:
    file = tmp_path / "tokens.yaml"
    file.touch(0o600)
    file.write_text(ANNAS_FILE)
    return file


@pytest.mark.parametrize("how", REVOCATIONS)
async def test_revoked_token_stops_working_until_it_is_restored(tokens_file: Path, how: str) -> None:
    policy = Access(TokenFile(tokens_file))
    assert await read_status(policy, bearer(OPERATOR)) == 200
    REVOCATIONS[how](tokens_file)
    assert await read_status(policy, bearer(OPERATOR)) == 401
    assert (await submit_pause(policy, bearer(OPERATOR)))[0].status == 401
    assert (await submit_pause(policy, {}))[0].status == 401, "the agent does not act as if it had no tokens file"
    assert await read_status(policy, PROXIED, "/groups/pg-main/leader") == 200
    tokens_file.write_text(ANNAS_FILE)
    tokens_file.chmod(0o600)
    assert await read_status(policy, bearer(OPERATOR)) == 200


@pytest.mark.parametrize("path", ["/api/v1/events", "/api/v1/live"])
async def test_stream_of_a_revoked_token_ends(tokens_file: Path, path: str) -> None:
    async with (
        serving(FakeAgent(), Access(TokenFile(tokens_file))) as port,
        aiohttp.ClientSession() as session,
        session.get(f"http://127.0.0.1:{port}{path}", headers=bearer(OPERATOR)) as response,
    ):
        reading = asyncio.ensure_future(response.read())
        assert (await asyncio.wait({reading}, timeout=1.5))[1] == {reading}
        REVOCATIONS["empty list"](tokens_file)
        with pytest.raises(aiohttp.ClientPayloadError):
            await asyncio.wait_for(reading, WAIT_LIMIT_S)
