"""Tests whether the installed pgBackRest knows a cluster's version of Postgres."""

from __future__ import annotations

import contextlib

from actions.base import ActionError
from actions.ownership import set_path_owner
from actions.postgres.commands import run_as_owner
from actions.postgres.pgbackrest import READ_TIMEOUT_S, Stanza
from actions.temporary_directory import temporary_directory
from agent.toolkit.threads import in_thread

UNSUPPORTED_VERSION_CODE = 46


async def support_problem(stanza: Stanza) -> str:
    """Return a message if pgBackRest rejects the version of the member's data, and otherwise "".

    pgBackRest does not list the versions that it supports, so this creates a stanza in a temporary repository. The server need not run.
    """
    instance = stanza.instance
    with contextlib.suppress(ActionError, OSError):
        async with temporary_directory() as scratch:
            await in_thread(set_path_owner, scratch, instance.owner_uid)
            paths = (f"--pg1-path={instance.data_dir}", f"--repo1-path={scratch}", f"--lock-path={scratch}")
            command = Stanza(instance, stanza.name).command("--no-config", "--log-level-file=off", "--no-online", *paths, "stanza-create")
            result = await run_as_owner(instance, command, READ_TIMEOUT_S)
        if result.code == UNSUPPORTED_VERSION_CODE:
            major, minor = await stanza.version()
            return f"pgBackRest {major}.{minor} on {instance.node} does not support the version of Postgres in {instance.data_dir}"
    return ""
