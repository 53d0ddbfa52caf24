"""The ping check against the kernel, in a private network namespace."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.ping import PingCheck, PingOptions
from tests.plugins.left_out import require_part
from tests.servers.network_namespace import own_loopback


@pytest.fixture(params=["0 0", "1 0"], ids=["ping socket", "raw socket"])
def network(request: pytest.FixtureRequest) -> Iterator[None]:
    with own_loopback():
        Path("/proc/sys/net/ipv4/ping_group_range").write_text(request.param, encoding="ascii")
        yield


def drop_replies(condition: str) -> None:
    rules = f"table ip t {{\nchain c {{\ntype filter hook input priority 0\nicmp type echo-reply {condition} drop\n}}\n}}\n"
    subprocess.run([require_part("nftables"), "-f", "-"], input=rules, text=True, check=True, timeout=60)


async def probe(host: str, timeout_s: float = 60.0, **options: object) -> Result:
    return await PingCheck(Level.LIVENESS, PingOptions.model_validate({"host": host, **options})).probe(timeout_s, RunLog())


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
async def test_host_that_answers_is_healthy(host: str) -> None:
    result = await probe(host)
    assert (result.status, result.facts.loss_ratio) == (Status.HEALTHY, 0)


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize(
    ("dropped", "expected"),
    [("icmp sequence > 0", (Status.DEGRADED, ("packet_loss",))), ("", (Status.UNHEALTHY, ("timeout",)))],
    ids=["some", "all"],
)
async def test_lost_replies_are_reported(dropped: str, expected: object) -> None:
    drop_replies(dropped)
    result = await probe("127.0.0.1", 3.0)
    assert (result.status, result.causes) == expected


@pytest.mark.usefixtures("network")
async def test_address_without_a_route_is_an_alert_only_failure() -> None:
    result = await probe("192.0.2.1")
    assert (result.causes, result.is_alert_only) == (("no_route",), True)
