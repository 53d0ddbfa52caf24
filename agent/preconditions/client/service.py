"""The application's request to a plain service."""

from __future__ import annotations

from pydantic import SecretStr
from yarl import URL

from agent.configuration.engine_section import service_of
from agent.configuration.routing import hook_roles, leader_hosts
from agent.configuration.sections.client import Client
from agent.decision.command import HookRole
from agent.preconditions.client.connection import Answer, Connection, Host
from agent.preconditions.definition import Context
from checks.base import CheckOptions, Level, Status
from checks.findings import Cause
from checks.http import HttpCheck, HttpOptions
from checks.network import Failure, ProbeFailed, Progress, Reason

CHECK_SHARE = 0.9
"""The check's own deadline comes first, so that it can close its session."""


def of_client(context: Context, client: Client) -> Connection:
    assert client.url is not None
    return _Service(context, HttpOptions.model_construct(url=client.url, expect_status=("2xx", "3xx"), **dict(client.tls or {})))


def of_check(context: Context, options: CheckOptions | None) -> Connection | None:
    """A POST request may change something."""
    return _Service(context, options) if isinstance(options, HttpOptions) and options.method != "POST" else None


class _Service(Connection):
    def __init__(self, context: Context, options: HttpOptions) -> None:
        """A VIP or DNS name leads to the URL's port on the member, and a proxy to the member's `port`."""
        self._url = url = URL(options.url)
        host = Host(options.tls_server_name or url.raw_host or "", url.raw_host or "", url.port or 0)
        is_direct = host.address in leader_hosts(context.group)
        members = {
            name: Host("", context.configuration.nodes[name].address, host.port if is_direct else service.port or host.port)
            for name in context.group.members
            if (service := service_of(context.group, name)).runs == "everywhere"
        }
        super().__init__((host,), members)
        self._options = options
        self._has_hook = HookRole.ELECTED in hook_roles(context.group)

    async def use(self, host: Host, progress: Progress) -> Answer:
        url = self._url.with_host(host.address).with_port(host.port)
        headers = {"Host": SecretStr(self._url.raw_authority), **self._options.headers}
        options = self._options.model_copy(update={"url": str(url), "headers": headers, "tls_server_name": host.name})
        check = HttpCheck(Level.LIVENESS, options)
        try:
            result = await check.probe(CHECK_SHARE * progress.remaining_s, progress.log)
        finally:
            await check.close()
        sentence = result.sentence.replace(str(url), str(url.origin()))  # the rest may have a token
        if result.status is Status.UNKNOWN:
            raise ProbeFailed(Reason.LOCAL, sentence)
        if result.status is Status.UNHEALTHY:
            is_response = not {Cause.UNEXPECTED_STATUS, Cause.UNEXPECTED_CONTENT}.isdisjoint(result.causes)
            reason = Reason.FAILED if is_response else Reason.UNREACHABLE
            raise ProbeFailed(Reason.TLS if result.is_alert_only else reason, sentence)
        return Answer()

    async def excuse(self, failure: Failure, member: str, leader: str) -> str:  # noqa: ARG002
        return "the hook on_elected may change that" if self._has_hook and failure.reason is not Reason.TLS else ""
