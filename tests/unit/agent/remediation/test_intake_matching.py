import asyncio
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from agent.policies.matchers import parse_matcher
from agent.policies.remediation import RemediationSpec
from agent.remediation.intake import match_alerts_cooperatively
from agent.toolkit.instant import Instant
from tests.unit.agent.node_harness import ShiftedClock

SLOW = RemediationSpec("shop-hangs", (parse_matcher("pod=~(a+)+b"),), 1, node="edge1")
PLAIN = RemediationSpec("disk-full", (parse_matcher("alertname=DiskFull"),), 1, node="edge1")


async def test_catastrophic_regex_backtracking_drops_only_the_affected_alert() -> None:
    """Without a time limit, matching the first alert would block the agent until its lease expired."""
    alerts = [{"alertname": "ShopDown", "pod": "a" * 1000}, {"alertname": "ShopDown", "pod": "aab"}, {"alertname": "DiskFull"}]
    matches = await match_alerts_cooperatively(ShiftedClock(), (SLOW, PLAIN), {}, alerts)
    assert matches.wanted == {("shop-hangs", "edge1"): "ShopDown", ("disk-full", "edge1"): "DiskFull"}
    (ignored,) = matches.lost
    assert "ShopDown" in ignored
    assert "`matchers` took too long" in ignored


@pytest.mark.parametrize(("per_alert_s", "expected"), [(0.02, 100), (0.0001, 2)], ids=["slow alerts", "quick alerts"])
async def test_matching_yields_to_the_event_loop_by_elapsed_time(per_alert_s: float, expected: int) -> None:
    """On a busy agent each loop iteration is slow. Yielding after every alert would make a large request time out."""
    iterations = 0
    now = Instant(0, 0)

    def alerts() -> Iterator[dict[str, str]]:
        nonlocal now
        for _ in range(100):
            now = now.after(per_alert_s)
            yield {"alertname": "Other"}

    async def count_iterations() -> None:
        nonlocal iterations
        while True:
            iterations += 1
            await asyncio.sleep(0)

    task = asyncio.create_task(count_iterations())
    await match_alerts_cooperatively(SimpleNamespace(now=lambda: now), (PLAIN,), {}, alerts())
    task.cancel()
    assert iterations == expected
