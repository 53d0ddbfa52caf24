"""The connections between the members of a Redis group."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from functools import partial

from actions.base import ActionError
from actions.instance import Login
from actions.redis.instance import DEFAULT_USER, Address
from actions.redis.replication import read_setting
from actions.redis.session import connected
from agent.configuration.engine_section import redis_of
from agent.configuration.redis_tls import redis_context
from agent.decision.severity import Severity
from agent.engines.instances import login_of
from agent.engines.redis.builder import address_of
from agent.engines.redis.reader import server_of
from agent.preconditions.definition import Context, Observation, Scope, precondition
from agent.preconditions.local_redis import local_redis
from agent.preconditions.reachability import TIMEOUT_S, Attempt, observe_members
from agent.toolkit.security.masking import remember
from agent.toolkit.threads import in_thread
from checks.network import Failure, ProbeFailed, Reason
from checks.redis.commands import execute_once

_REPLICATION_COMMAND = ("REPLCONF", "capa", "eof")


@precondition(
    Scope.VOTER,
    Severity.CRITICAL,
    consequence="that member could not be followed or monitored as the primary",
    remedy="Check its bind setting, firewall and ACL users, and the passwords on both nodes",
    rules_out_successor=True,
)
async def redis_logins(context: Context) -> AsyncIterator[Observation]:
    """Every node can connect to each candidate, and log in for monitoring and replication, the latter with `masterauth` if need be."""
    async for observation in observe_members(context, _attempts):
        yield observation


def _attempts(context: Context) -> Iterator[Attempt]:
    group = context.group
    local = redis_of(group, context.node) if context.node in group.members else None
    replication = None if local is None else login_of(local.replication)
    for name in group.members:
        address = address_of(context.configuration, context.group_name, name, redis_context(local or redis_of(group, name)))
        yield Attempt(name, "monitor login", partial(_failure, address, "INFO", "cluster"), is_cheap=True)
        if replication is not None and replication.password is not None:
            yield Attempt(name, "replication login", partial(_failure, replace(address, login=replication), *_REPLICATION_COMMAND))
        elif local is not None:
            yield Attempt(name, "replication login with masterauth", partial(_masterauth_failure, context, address))


async def _masterauth_failure(context: Context, address: Address) -> Failure | None:
    """Log in as the local server would as a replica."""
    instance = await context.once_in_thread(local_redis)
    try:
        async with asyncio.timeout(TIMEOUT_S), connected(instance.local) as session:
            user = await read_setting(session, "masteruser")
            password = await read_setting(session, "masterauth")
    except (ActionError, TimeoutError) as error:
        return Failure(Reason.LOCAL, f"the local Redis does not show its masterauth: {str(error) or 'no response'}")
    remember(("masterauth", context.group_name), [password] if password else [])
    return await _failure(replace(address, login=Login(user or DEFAULT_USER.user, password or None)), *_REPLICATION_COMMAND)


async def _failure(address: Address, *command: str) -> Failure | None:
    try:
        await execute_once(await in_thread(server_of, address), TIMEOUT_S, *command)
    except ProbeFailed as error:
        return error.failure
    return None
