"""Executes one remediation step, on this host or through a webhook. It makes no decisions.

Only targets named in the configuration are touched. Alert labels are never passed to a command or a URL.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from actions.base import ActionError
from actions.command import inherited_environment, run_checked
from actions.docker_engine import DockerEngine
from actions.http_exchange import Request, send
from agent.configuration.sections.remediations import Call, Restart, Step
from agent.toolkit.clients.docker_client import ContainerState

RESTART_TIMEOUT_S = 60.0
"""Time allowed for a systemd unit to restart and report that it is running."""
STOP_GRACE_S = 10.0
REQUEST_TIMEOUT_S = 5.0
NOT_RESTARTABLE = frozenset({ContainerState.PAUSED, ContainerState.REMOVING, ContainerState.MISSING})

SwitchOver = Callable[[str, str], Awaitable[str]]
"""Takes a group and a node, and switches the group over if that node leads it. Returns a message, or raises QuorateError."""


async def execute_step(step: Step, node: str, switch_over: SwitchOver) -> str:
    """Execute the step for `node` and return a description of what was done. Raises ActionError or QuorateError."""
    if step.restart is not None:
        return await _restart(step.restart)
    if step.command is not None:
        args = step.command.run
        output = await run_checked(args[0], args, inherited_environment(), step.command.timeout)
        return f"{args[0]} succeeded{f': {output}' if output else ''}"
    if step.switchover is not None:
        return await switch_over(step.switchover, node)
    if step.webhook is not None:
        return await _call_webhook(step.webhook, node)
    raise ActionError("this version of quorate does not support the step")


async def _restart(target: Restart) -> str:
    if target.container is None:
        assert target.unit is not None
        await run_checked("systemctl", ("systemctl", "restart", "--", target.unit), inherited_environment(), RESTART_TIMEOUT_S)
        return f"restarted {target.unit}"
    engine = DockerEngine(target.host, REQUEST_TIMEOUT_S)
    state = (await engine.inspect(target.container)).state
    if state in NOT_RESTARTABLE:
        raise ActionError(f"container {target.container} was not restarted because it is {state.value}")
    await engine.restart(target.container, STOP_GRACE_S)
    return f"restarted container {target.container}"


async def _call_webhook(webhook: Call, node: str) -> str:
    request = Request(webhook.method, webhook.url.replace("{node}", node), headers_file=webhook.headers_file, tls=webhook.client_tls)
    return await send("the webhook", request, REQUEST_TIMEOUT_S)
