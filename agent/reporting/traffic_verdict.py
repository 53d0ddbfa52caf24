"""What an operator has to know about a traffic split, for `quorate status --check`, the web UI's banner and notifications."""

from __future__ import annotations

from agent.reporting.status import Level, Step, Verdict
from agent.reporting.traffic_status import TrafficStatus


def traffic_verdict(status: TrafficStatus) -> Verdict | None:
    """Return the verdict for the worst problem, or None. An unhealthy side without traffic is reported only by its checks."""
    return outage_verdict(status) or _risk_verdict(status)


def outage_verdict(status: TrafficStatus) -> Verdict | None:
    if not status.outage:
        return None
    step = Step("To see each side and proxy", f"quorate traffic {status.name}")
    return Verdict(Level.BAD, f"traffic {status.name}: OUTAGE", status.outage, step)


def _risk_verdict(status: TrafficStatus) -> Verdict | None:
    name = status.name
    if differing := [proxy for proxy in status.proxies if proxy.problem]:
        reason = "; ".join(f"{proxy.node}: {proxy.problem}" for proxy in differing)
        step = Step("To see the weights of each proxy", f"quorate traffic {name}")
        return Verdict(Level.FAIR, f"traffic {name}: a proxy may not have the wanted weights", reason, step)
    set_command = f"quorate traffic {name} --set {','.join(f'{side}={weight}' for side, weight in status.weights.items()) or 'SIDE=100'}"
    if status.problem:
        return Verdict(Level.FAIR, f"traffic {name} keeps its last weights", status.problem, Step("To store them again", set_command))
    if status.has_fallen_back and status.weights.get(status.active or "") != 100:
        reason = f"the rollout has stopped, and all traffic returns to {status.active} as soon as that side is healthy"
        return Verdict(Level.FAIR, f"traffic {name}: a rollback is pending", reason, Step("To keep the present weights", set_command))
    if status.has_fallen_back and status.job:
        reason = f"this node has lost contact with rollout {status.job}, and sends all traffic to {status.active} again"
        return Verdict(Level.FAIR, f"traffic {name}: a rollout was abandoned", reason, Step("Check the coordinator", "quorate status"))
    if status.is_overridden:
        reason = f"{status.who} has set the weights, so an unhealthy side keeps its traffic"
        step = Step("To follow the checks again", f"quorate traffic {name} --release")
        return Verdict(Level.FAIR, f"traffic {name}: balance is overridden", reason, step)
    if status.disk_problem:
        step = Step("Make the state directory writable. Otherwise a restart during a coordinator outage would apply older weights")
        return Verdict(Level.FAIR, f"traffic {name}: this node cannot save the weights", status.disk_problem, step)
    return None
