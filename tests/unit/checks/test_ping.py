"""The ping check against the kernel, in a private network namespace."""

import asyncio
import itertools
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from checks import ping
from checks.base import Level, Result, RunLog, Status
from checks.network import Progress
from checks.ping import PingCheck, PingOptions
from tests.features import require_ipv6
from tests.plugins.left_out import require_part
from tests.servers.network_namespace import own_loopback

pytestmark = pytest.mark.smoke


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
    if host == "::1":
        require_ipv6()
    result = await probe(host)
    assert (result.status, result.facts.loss_ratio) == (Status.HEALTHY, 0)


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize(
    ("dropped", "expected"),
    [("icmp sequence > 0", (Status.DEGRADED, ("packet_loss",))), ("", (Status.UNHEALTHY, ("timeout",)))],
    ids=["some", "all"],
)
async def test_lost_replies_are_reported(dropped: str, expected: object, monkeypatch) -> None:
    """The check's clock advances by 10 ms whenever it is read, so every request is sent even if this process stalls."""
    monkeypatch.setattr(ping, "time", SimpleNamespace(monotonic=itertools.count(0, 0.01).__next__))
    monkeypatch.setattr(Progress, "elapsed_s", 0.0)
    drop_replies(dropped)
    result = await probe("127.0.0.1", 0.3)
    assert (result.status, result.causes) == expected


@pytest.mark.usefixtures("network")
async def test_address_without_a_route_is_an_alert_only_failure() -> None:
    result = await probe("192.0.2.1")
    assert (result.causes, result.is_alert_only) == (("no_route",), True)


@pytest.mark.usefixtures("network")
def test_replies_count_although_the_check_is_stalled_past_its_timeout(monkeypatch):
    build_request = ping.ICMPRequest

    def stall_after_sending(*arguments):
        asyncio.get_running_loop().call_soon(threading.Event().wait, 0.3)
        return build_request(*arguments)

    monkeypatch.setattr(ping, "ICMPRequest", stall_after_sending)
    result = asyncio.run(probe("127.0.0.1", 0.2))
    assert (result.status, result.causes) == (Status.HEALTHY, ())
