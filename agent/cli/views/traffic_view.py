"""A traffic split as text, for `quorate traffic` and `quorate status`."""

from __future__ import annotations

from collections.abc import Iterator

from agent.policies.traffic import weights_text
from agent.reporting.traffic_status import SideStatus, TrafficStatus
from agent.reporting.traffic_verdict import traffic_verdict


def traffic_lines(status: TrafficStatus) -> Iterator[tuple[str, bool]]:
    """Yield each line of text, and whether it shows a problem."""
    if status.job:
        mode = f"rollout {status.job} is running"
    elif status.is_balanced:
        mode = "balance is overridden" if status.is_overridden else "follows the checks"
    else:
        mode = f"{status.active} is active" if status.active else "the coordinator has not answered yet"
    yield f"traffic {status.name}: {weights_text(status.weights)} ({mode})", False
    if status.who and (status.is_overridden or not status.is_balanced):
        yield f"  set by {status.who}{f': {status.why}' if status.why else ''}", False
    for side in status.sides:
        yield f"  side {side.name}: {_health(side)}{_last_rollout(side)}", bool(side.weight) and not side.is_healthy
    for proxy in status.proxies:
        staleness = "" if proxy.is_reporting else " (last report)"
        remark = f" ({proxy.problem})" if proxy.problem else staleness
        yield f"  proxy on {proxy.node}: {weights_text(proxy.weights)}{remark}", bool(proxy.problem)
    if status.outage:
        yield f"  ! OUTAGE: {status.outage}", True
    elif (verdict := traffic_verdict(status)) is not None and not any(proxy.problem for proxy in status.proxies):
        yield f"  ! {verdict.why}. {': '.join(filter(None, (verdict.step.words, verdict.step.command)))}", True


def _health(side: SideStatus) -> str:
    if side.is_healthy:
        return "healthy again, returning in steps" if side.is_recovering else "healthy"
    is_unknown = side.is_healthy is None and not side.is_unreachable
    return f"{'unknown' if is_unknown else 'unhealthy'} ({side.sentence})"


def _last_rollout(side: SideStatus) -> str:
    last = side.last_rollout
    return "" if last is None else f"; last rollout: {last.why or last.job}{f' ({last.outcome})' if last.outcome else ''}"
