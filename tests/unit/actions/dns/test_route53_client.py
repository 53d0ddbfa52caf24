from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from aiohttp import web

from actions.base import ActionError
from actions.dns.route53 import Route53
from actions.dns.route53_options import Route53Options
from actions.endpoint import Leader, RateLimited
from tests.servers.name_servers import ZONE

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11")


@pytest.fixture(autouse=True)
def aws_credentials(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")


@pytest.fixture
async def throttling_url() -> AsyncIterator[str]:
    """The URL of an API that responds with Amazon's throttling error."""

    async def answer(_: web.Request) -> web.StreamResponse:
        error = "<Error><Type>Sender</Type><Code>Throttling</Code><Message>Rate exceeded</Message></Error>"
        return web.Response(status=400, text=f'<?xml version="1.0"?><ErrorResponse>{error}</ErrorResponse>', content_type="text/xml")

    app = web.Application()
    app.router.add_route("*", "/{rest:.*}", answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    await runner.cleanup()


async def test_throttling_is_reported_as_a_rate_limit(throttling_url: str) -> None:
    endpoint = Route53(Route53Options(provider="route53", name="db", zone=ZONE, zone_id="Z1", endpoint_url=throttling_url))
    with pytest.raises(RateLimited, match="rate limiting"):
        await endpoint.read_state(LEADER)
    await endpoint.close()


async def test_missing_aws_credentials_are_reported(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "none"))
    endpoint = Route53(Route53Options(provider="route53", name="db", zone=ZONE, zone_id="Z1", endpoint_url="http://127.0.0.1:1"))
    with pytest.raises(ActionError, match="NoCredentialsError"):
        await endpoint.read_state(LEADER)
    await endpoint.close()
