"""A traffic split as text, for `quorate traffic` and `quorate status`."""

from __future__ import annotations

from collections.abc import Iterator

from agent.policies.traffic import weights_text
from agent.reporting.status_text import side_text, split_mode
from agent.reporting.traffic_status import TrafficStatus
from agent.reporting.traffic_verdict import traffic_verdict


def traffic_lines(status: TrafficStatus) -> Iterator[tuple[str, bool]]:
    """Yield each line of text, and whether it shows a problem."""
    yield f"traffic {status.name}: {weights_text(status.weights)} ({split_mode(status)})", False
    if status.who and (status.is_overridden or not status.is_balanced):
        yield f"  set by {status.who}{f': {status.why}' if status.why else ''}", False
    for side in status.sides:
        yield f"  side {side.name}: {side_text(side)}", bool(side.weight) and not side.is_healthy
    for proxy in status.proxies:
        staleness = "" if proxy.is_reporting else " (last report)"
        remark = f" ({proxy.problem})" if proxy.problem else staleness
        yield f"  proxy on {proxy.node}: {weights_text(proxy.weights)}{remark}", bool(proxy.problem)
    if status.outage:
        yield f"  ! OUTAGE: {status.outage}", True
    elif (verdict := traffic_verdict(status)) is not None and not any(proxy.problem for proxy in status.proxies):
        yield f"  ! {verdict.why}. {': '.join(filter(None, (verdict.step.words, verdict.step.command)))}", True
