"""Builds the routes of a `vip` entry as the agent does, for the members pg1 and pg2."""

from collections.abc import Mapping

from actions.base import ActionTooLate, Guard
from actions.endpoint import AnyEndpoint, Leader
from agent.configuration.model import Group
from agent.routing.endpoint_builder import build_endpoints

PG1 = Leader("main", 1, "pg1", "192.0.2.11")
PG2 = Leader("main", 2, "pg2", "192.0.2.12")


def _refuse() -> None:
    raise ActionTooLate("the lease has ended")


REFUSING_GUARD = Guard(_refuse)


def group_with(vip: Mapping[str, object]) -> Group:
    return Group.model_validate({"engine": "postgres", "members": {"pg1": {}, "pg2": {}}, "follows_leader": [{"vip": vip}]})


def endpoint_of(vip: Mapping[str, object]) -> AnyEndpoint:
    (endpoint,) = build_endpoints("main", group_with(vip))
    return endpoint
