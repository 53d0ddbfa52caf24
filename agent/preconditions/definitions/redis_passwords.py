"""Whether the local Redis keeps its passwords over a restart, which every switchover and failover causes on the old primary."""

from __future__ import annotations

from collections.abc import AsyncIterator

from actions.base import ActionError
from actions.redis.saved_passwords import running_passwords, saved_passwords
from actions.redis.session import connected
from agent.configuration.engine_section import redis_of
from agent.decision.severity import Severity
from agent.engines.instances import login_of
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
from agent.preconditions.local_redis import local_redis
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

MAX_NAMES_LENGTH = 200


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="it would not rejoin the group after a restart, as in the next switchover",
    remedy="Run `CONFIG REWRITE` there, or `ACL SAVE` with an aclfile. If the files are right, make the same change in the running server",
    runs_while=lambda context: context.is_server_running,
)
async def redis_saved_passwords(context: Context) -> AsyncIterator[Observation]:
    """The files of Redis have the passwords of the running server. One that quorate and replication do not need is a warning."""
    instance = await context.once_in_thread(local_redis)
    try:
        async with connected(instance.local) as session:
            running = await running_passwords(session)
        saved = await in_thread(saved_passwords, instance)
    except ActionError as error:
        yield unknown("", f"cannot compare the passwords of Redis on {context.node} with its files ({error})")
        return
    logins = [instance.local.login, login_of(redis_of(context.group, context.node).monitor), instance.replication]
    in_files = f"the files of Redis on {context.node}"
    if instance.replication.password is None and saved.masterauth != running.masterauth:
        yield failed("masterauth", f"{in_files} have another masterauth than the running server")
    if refused := sorted({login.user for login in logins if running.accepts(login) and not saved.accepts(login)}):
        yield failed("logins", f"{in_files} lack the password with which quorate logs in as {' and '.join(refused)}")
    elif differing := sorted({user for user, _ in running.users.items() ^ saved.users.items()}):
        yield failed(
            "users",
            f"{in_files} have other passwords for {clean(', '.join(differing), MAX_NAMES_LENGTH)} than the running server",
            severity=Severity.WARNING,
            consequence="a restart would refuse a password in use, or accept a removed one",
        )
