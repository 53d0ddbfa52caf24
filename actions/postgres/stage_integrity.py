"""Read all data of a promoted staged copy with Postgres's own tools, which find damage that a replay does not touch."""

from __future__ import annotations

import re
from collections.abc import Callable

from actions.base import ActionError
from actions.postgres import commands
from actions.postgres.stage import Stage
from agent.toolkit.system.program import Tail
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

TIMEOUT_S = 7 * 24 * 3600.0
FEATURES_QUERY = "SELECT current_setting('data_checksums') = 'on', EXISTS (SELECT FROM pg_available_extensions WHERE name = 'amcheck')"
_PROGRESS = re.compile(r"^\s*\d+/\d+ .*\((\d+)%\).*$", re.MULTILINE)


async def check_integrity(stage: Stage, progress: Callable[[str, float | None], None]) -> tuple[str, ...]:
    """Run the available checking programs and return their names. May leave the server stopped. Raises ActionError on damage."""
    ((has_checksums, has_amcheck),) = await stage.rows(FEATURES_QUERY)
    used = []
    if has_amcheck and await in_thread(_is_installed, stage, "pg_amcheck"):
        databases = (f"--maintenance-db={stage.instance.database}", "--all")
        await _run(stage, progress, "pg_amcheck", *stage.client_options, *databases, "--install-missing")
        used.append("pg_amcheck")
    if has_checksums and await in_thread(_is_installed, stage, "pg_checksums"):
        await stage.stop()
        await _run(stage, progress, "pg_checksums", "--check", f"--pgdata={stage.instance.data_dir}")
        used.append("pg_checksums")
    return tuple(used)


def _is_installed(stage: Stage, program: str) -> bool:
    try:
        return commands.find_program(stage.instance, program).exists()
    except ActionError:
        return False


async def _run(stage: Stage, progress: Callable[[str, float | None], None], program: str, *arguments: str) -> None:
    def report() -> None:
        if percentages := _PROGRESS.findall(output.text):
            progress(f"reading the restored copy with {program}", int(percentages[-1]) / 100)

    output = Tail(commands.OUTPUT_LIMIT_BYTES, report)
    progress(f"reading the restored copy with {program}", 0.0)
    environment = await commands.session_variables(stage.instance)
    result = await commands.run(
        stage.instance, program, *arguments, "--progress", timeout_s=TIMEOUT_S, output=output, extra_environment=environment
    )
    if result.code != 0:
        findings = " ".join(_PROGRESS.sub("", result.output).split())
        raise ActionError(f"the restored copy has failed {program}: {clean(findings, 400)}")
