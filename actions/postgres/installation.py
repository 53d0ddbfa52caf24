"""Tests whether a data directory, its configuration file and the installed programs belong together, as they may not after an upgrade."""

from __future__ import annotations

import contextlib
import re
from dataclasses import replace
from pathlib import Path

from actions.base import ActionError
from actions.postgres.commands import run
from actions.postgres.instance import PostgresInstance
from actions.postgres.offline import CONTROLDATA_TIMEOUT_S, read_setting
from agent.toolkit.threads import in_thread


async def other_cluster_problem(instance: PostgresInstance) -> str:
    """Return a message if `config_file` would make Postgres use another data directory than `data_dir`, and otherwise ""."""
    if instance.config_file is None:
        return ""
    has_directory = await in_thread(instance.data_dir.is_dir)
    existing = instance if has_directory else replace(instance, data_dir=instance.config_file.parent)  # Postgres needs one
    with contextlib.suppress(ActionError, OSError):  # a start reports a file that Postgres rejects
        configured = Path(await read_setting(existing, "data_directory"))
        if await in_thread(lambda: configured.resolve() not in (instance.data_dir.resolve(), existing.data_dir.resolve())):
            return f"{instance.config_file} belongs to the cluster in {configured}, not to {instance.data_dir}"
    return ""


async def other_version_problem(instance: PostgresInstance) -> str:
    """Return a message if the programs are of another major version than the data, and otherwise ""."""
    with contextlib.suppress(ActionError, OSError):  # there is no data yet, or no program
        data_version = (await in_thread((instance.data_dir / "PG_VERSION").read_text, errors="replace")).strip()
        output = (await run(instance, "postgres", "--version", timeout_s=CONTROLDATA_TIMEOUT_S)).output
        if (match := re.search(r"\(PostgreSQL\) (\d+)", output)) and match[1] != data_version:
            return f"{instance.data_dir} has data of Postgres {data_version}, but the programs are those of Postgres {match[1]}"
    return ""
