"""Finds out whether a member's Postgres locks clients out: by new logins from this node, and from the group's other nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from agent.engines.contract import LoginResults
from agent.engines.postgres.probe import login_failure
from agent.engines.postgres.wanted_settings import WantedSettings
from agent.toolkit.waiting import cancel_and_wait
from checks.network import LOGIN_REJECTIONS, Failure, Reason

ADMIN = "the admin login"
ADMIN_ATTEMPTS = 3
START_POLL_S = 0.5
_SESSION_REFUSALS = frozenset({Reason.LOGIN, Reason.FULL})
_NETWORK_REFUSALS = frozenset({Reason.REFUSED, Reason.FULL, Reason.TLS})
"""The failures that parameters can cause at a start. A rejected login may only mean that pg_hba.conf does not admit its own host."""

Lockouts = dict[str, str]
"""Why each login fails, by its description. `ADMIN` hides all others."""


async def admin_failure(wanted: WantedSettings) -> Failure | None:
    """Log in as the admin. A timeout is retried, because settings are often changed on a server that is overloaded."""
    for _ in range(ADMIN_ATTEMPTS):
        if (failure := await login_failure(wanted.logins[0])) is None or failure.reason is not Reason.TIMEOUT:
            break
    return failure


async def local_lockouts(wanted: WantedSettings) -> Lockouts:
    """Try this node's logins, for a comparison around a reload. Over the network only a rejection counts, not a busy server."""
    if (failure := await admin_failure(wanted)) is not None:
        return {ADMIN: failure.sentence}
    failures = {f"the {login.purpose} login": await login_failure(login) for login in wanted.logins[1:]}
    return {login: failure.sentence for login, failure in failures.items() if failure is not None and failure.reason in LOGIN_REJECTIONS}


def remote_lockouts(wanted: WantedSettings, results: LoginResults) -> Lockouts:
    """The same for the answers of other nodes. One that the settings remove from the group may be locked out."""
    return {
        f"the {failure.purpose} from {node}": failure.sentence
        for node in wanted.nodes
        for failure in results.get(node) or ()
        if failure.is_rejected
    }


def first_new(before: Lockouts, after: Lockouts) -> str:
    """Describe a login that a change has broken, or return "". Without the admin's login, no change is proven to work."""
    new = (login for login in after if login == ADMIN or not (login in before or ADMIN in before))
    return next((f"{login} fails ({after[login]})" for login in new), "")


async def lockout_after_start(wanted: WantedSettings) -> str:
    """Describe a login that the parameters of a server that has just started may have broken, or return ""."""
    for login in wanted.logins:
        failure = await login_failure(login)
        if failure is not None and failure.reason in (_SESSION_REFUSALS if login.target.is_socket else _NETWORK_REFUSALS):
            return f"the {login.purpose} login fails ({failure.sentence})"
    return ""


async def start_and_log_in(wanted: WantedSettings, start_server: Callable[[], Awaitable[object]]) -> str:
    """Start the server, and return `lockout_after_start`. A start waits for a session, so it is abandoned if those are refused."""
    starting = asyncio.ensure_future(start_server())
    try:
        while not (await asyncio.wait({starting}, timeout=START_POLL_S))[0]:
            if (failure := await login_failure(wanted.logins[0])) is not None and failure.reason in _SESSION_REFUSALS:
                return f"{ADMIN} fails ({failure.sentence})"
        starting.result()
    finally:
        await cancel_and_wait(starting)
    return await lockout_after_start(wanted)
