"""Executes one remediation step, on this host or through a webhook. It makes no decisions.

Only targets named in the configuration are touched. Alert labels are never passed to a command or a URL.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from actions.base import ActionError
from actions.command import kept_environment, run_well
from actions.docker_engine import ContainerState, DockerEngine
from actions.http_exchange import Request, send
from agent.configuration.remediations import Call, Restart, Step

RESTART_S = 60.0
"""Time allowed for a systemd unit to restart and report that it is running."""
STOP_GRACE_S = 10.0
ASK_S = 5.0
LEFT_ALONE = frozenset({ContainerState.PAUSED, ContainerState.REMOVING, ContainerState.MISSING})

SwitchOver = Callable[[str, str], Awaitable[str]]
"""Takes a group and a node, and switches the group over if that node leads it. Returns a message, or raises QuorateError."""


async def take_step(step: Step, node: str, switch_over: SwitchOver) -> str:
    """Execute the step for `node` and return a description of what was done. Raises ActionError or QuorateError."""
    if step.restart is not None:
        return await _restart(step.restart)
    if step.command is not None:
        words = step.command.run
        said = await run_well(words[0], words, kept_environment(), step.command.timeout)
        return f"{words[0]} succeeded{f': {said}' if said else ''}"
    if step.switchover is not None:
        return await switch_over(step.switchover, node)
    if step.webhook is not None:
        return await _call(step.webhook, node)
    raise ActionError("this version of quorate does not support the step")


async def _restart(given: Restart) -> str:
    if given.container is None:
        assert given.unit is not None
        await run_well("systemctl", ("systemctl", "restart", "--", given.unit), kept_environment(), RESTART_S)
        return f"restarted {given.unit}"
    engine = DockerEngine(given.host, ASK_S)
    state = (await engine.look(given.container)).state
    if state in LEFT_ALONE:
        raise ActionError(f"container {given.container} was not restarted because it is {state.value}")
    await engine.restart(given.container, STOP_GRACE_S)
    return f"restarted container {given.container}"


async def _call(given: Call, node: str) -> str:
    request = Request(given.method, given.url.replace("{node}", node), headers_file=given.headers_file, tls=given.client_tls)
    return await send("the webhook", request, ASK_S)
