"""The application's connection to Redis."""

from __future__ import annotations

from dataclasses import replace

from agent.configuration.engine_section import redis_of
from agent.configuration.redis_tls import redis_context
from agent.configuration.sections.client import Client
from agent.engines.redis.builder import address_of
from agent.engines.redis.reader import server_of
from agent.preconditions.client.connection import TIMEOUT_S, Answer, Connection, Host
from agent.preconditions.definition import Context
from agent.toolkit.clients.redis_client import info_fields
from agent.toolkit.threads import in_thread
from checks.base import CheckOptions
from checks.findings import Cause
from checks.network import Failure, ProbeFailed, Progress, Reason
from checks.redis.check import RedisOptions, target_of
from checks.redis.client import DEFAULT_PORT, Login, Refused, Session, connected, network_target
from checks.redis.commands import execute_once
from checks.secret_file import secret_of
from checks.tls_trust import context_for


def of_client(context: Context, client: Client) -> Connection:
    keys = {**dict(client), **dict(client.tls or {}), "port": client.port or DEFAULT_PORT, "tls": client.tls is not None}
    return _Redis(context, RedisOptions.model_construct(**keys))


def of_check(context: Context, options: CheckOptions | None) -> Connection | None:
    return _Redis(context, options) if isinstance(options, RedisOptions) else None


class _Redis(Connection):
    def __init__(self, context: Context, options: RedisOptions) -> None:
        self._target = target = target_of(options)
        nodes = context.configuration.nodes
        super().__init__(
            (Host(options.tls_server_name or target.host, target.host, target.port),),
            {name: Host("", nodes[name].address, redis_of(context.group, name).port) for name in context.group.members},
        )
        self._context = context
        self._options = options
        self._may_read_info = True
        """A denied command is not repeated, because Redis logs and counts it."""

    async def use(self, host: Host, progress: Progress) -> Answer:
        options = self._options
        target = network_target(host.address, host.port, tls=self._target.tls, db=self._target.db)
        tls = context_for(replace(options.client_tls, server_name=host.name)) if target.tls else None
        login = Login(options.user, secret_of("password_file", options.password, options.password_file))
        async with connected(target, login, tls, progress) as session:
            if self._may_read_info and (info := await _if_permitted(session, "INFO")) is not None:
                return _answer_in(str(info))
            self._may_read_info = False
            greeting = await _if_permitted(session, "HELLO", "2")  # no ACL can deny it
            return Answer(is_standby=isinstance(greeting, list) and "replica" in greeting)

    async def identify(self, member: str) -> Answer | Failure:
        context = self._context
        local = redis_of(context.group, context.node if context.node in self.members else member)
        server = await in_thread(lambda: server_of(address_of(context.configuration, context.group_name, member, redis_context(local))))
        try:
            return _answer_in(await execute_once(server, TIMEOUT_S, "INFO", "server"))
        except ProbeFailed as error:
            return error.failure

    async def excuse(self, failure: Failure, member: str, leader: str) -> str:  # noqa: ARG002
        return "that may happen only on a replica" if failure.reason is Reason.FAILED else ""


async def _if_permitted(session: Session, *command: str) -> object:
    (reply,) = await session.pipeline(command)
    if not isinstance(reply, Refused):
        return reply
    if reply.failure.cause in (Cause.PERMISSION_DENIED, Cause.NOT_SUPPORTED):
        return None
    raise reply


def _answer_in(info: str) -> Answer:
    fields = info_fields(info)
    return Answer(fields.get("role") == "slave", fields.get("run_id", ""))
