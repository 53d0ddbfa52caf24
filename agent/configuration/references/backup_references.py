"""Cross-validation of the groups' `backups` sections. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Path, Problem
from agent.configuration.sections.backups import Backups

TOOL_KEYS = {"postgres": "pgbackrest", "redis": "restic"}
POSTGRES_KEYS = ("read_from", "clone")


def backup_problems(configuration: Configuration) -> Iterator[Problem]:
    stanzas: dict[tuple[object, ...], str] = {}
    for name, group in configuration.groups.items():
        backups = group.backups
        base = ("groups", name, "backups")
        if backups is None:
            continue
        if group.engine not in TOOL_KEYS:
            yield Problem(base, f"engine {group.engine} does not support backups; remove this section")
            continue
        yield from _tool_problems(base, backups, group.engine)
        yield from _schedule_problems(base, backups, group.engine)
        if backups.pgbackrest is not None:
            stanza = backups.pgbackrest.stanza or name
            other = stanzas.setdefault((stanza, backups.pgbackrest.config), name)
            if other != name:
                yield Problem((*base, "pgbackrest"), f"group {other} also uses the stanza {stanza}; each group needs its own")
        if f"{name}-backup" in configuration.checks:
            yield Problem(("checks", f"{name}-backup"), f"the backup check of group {name} has this name; rename this check")


def _tool_problems(base: Path, backups: Backups, engine: str) -> Iterator[Problem]:
    tool = TOOL_KEYS[engine]
    unsupported_keys = [key for key in TOOL_KEYS.values() if key != tool and getattr(backups, key) is not None]
    for key in unsupported_keys:
        yield Problem((*base, key), f"engine {engine} does not support this tool; use {tool}")
    if getattr(backups, tool) is None and not unsupported_keys:
        hint = "pgbackrest (`pgbackrest: {}` uses the defaults)" if engine == "postgres" else tool
        yield Problem(base, f"no backup tool is configured; set {hint}", ((*base, tool),))
    for key in POSTGRES_KEYS:
        if engine != "postgres" and key in backups.model_fields_set:
            yield Problem((*base, key), "only engine postgres supports this key; remove it")


def _schedule_problems(base: Path, backups: Backups, engine: str) -> Iterator[Problem]:
    seen: set[tuple[str, str]] = set()
    for index, entry in enumerate(backups.schedules or ()):
        if engine != "postgres" and entry.type != "full":
            yield Problem((*base, "schedules", index, "type"), "a snapshot is always full; remove this key")
        if (entry.schedule, entry.timezone) in seen:
            yield Problem((*base, "schedules", index, "schedule"), "an earlier entry has the same schedule; change or remove one of them")
        seen.add((entry.schedule, entry.timezone))
