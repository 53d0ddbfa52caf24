"""Terms for a group's service and its states, shared by all messages. Pure; no rule depends on them."""

from __future__ import annotations

from agent.decision.view import MemberView, ServiceState, ServiceView

_NAMES = {"postgres": "PostgreSQL", "redis": "Redis", "sentinel": "Redis"}
_STATES = {
    ServiceState.DOWN: "is down",
    ServiceState.STARTING: "is starting",
    ServiceState.STANDBY: "is on standby",
    ServiceState.PRIMARY: "is running as a primary",
    ServiceState.CRASHED: "has crashed",
    ServiceState.HUNG: "is not responding",
    ServiceState.UNKNOWN: "is in an unknown state",
}
_STATES_OF_ENGINE = {
    ("postgres", ServiceState.STANDBY): "is running as a standby",
    ("redis", ServiceState.STANDBY): "is running as a replica",
    ("service", ServiceState.PRIMARY): "is active",
}


def service_name(engine: str) -> str:
    """Return `PostgreSQL`, `Redis` or `the service`."""
    return _NAMES.get(engine, "the service")


def primary_name(engine: str) -> str:
    """Return the term for the member that serves clients."""
    return "primary" if engine in _NAMES else "active instance"


def state_text(engine: str, service: ServiceView | MemberView, node: str = "") -> str:
    """Return a text such as `PostgreSQL is down`, or `PostgreSQL on pg1 is down` if a node is given."""
    where = f" on {node}" if node else ""
    if service.is_overloaded:
        return f"{service_name(engine)}{where} is overloaded"
    text = "is shutting down" if service.is_stopping else _STATES_OF_ENGINE.get((engine, service.state), _STATES[service.state])
    return f"{service_name(engine)}{where} {text}"
