"""The commands that a Redis replica is first sent in a failover."""

from __future__ import annotations

from collections.abc import AsyncIterator

from actions.base import ActionError
from actions.redis.session import RedisRefused, connected
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
from agent.preconditions.local_redis import local_redis

COMMANDS = {"REPLICAOF": ("no", "port"), "CONFIG SET": ("no-such-setting", "no")}
"""Each command, with arguments that Redis would reject if it were executed."""


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="it could neither be promoted nor follow a new primary",
    remedy="Permit the command for redis.admin, and do not rename it",
    rules_out_successor=True,
)
async def redis_commands(context: Context) -> AsyncIterator[Observation]:
    """The local Redis permits REPLICAOF and CONFIG SET. They are queued in a transaction that is never executed."""
    instance = await context.once_in_thread(local_redis)
    refusals = {}
    try:
        async with connected(instance.local) as session:
            await session.execute("MULTI")
            for command, arguments in COMMANDS.items():
                try:
                    await session.execute(*command.split(), *arguments)
                except RedisRefused as error:
                    if error.code not in ("ERR", "NOPERM"):  # such as LOADING or BUSY
                        raise
                    refusals[command] = error.code
    except ActionError as error:
        yield unknown("", f"cannot test the commands of Redis on {context.node}: {error}")
        return
    for command, code in refusals.items():
        yield failed(command, f"Redis on {context.node} rejects {command} ({code})")
