"""Select the configured checks that run on one node, and prepare them for the scheduler."""

from __future__ import annotations

from functools import partial

from agent.configuration.check_kinds import build_check, load_kind_cached, options_of
from agent.configuration.check_labels import labels_of
from agent.configuration.engine_section import instance_of
from agent.configuration.model import CheckEntry, Configuration
from agent.decision.severity import Severity
from agent.monitoring.scheduler import ScheduledCheck
from agent.monitoring.worker.pool import WorkerCheck, WorkerPool
from checks.base import AnyCheck
from checks.loading import is_plugin
from checks.state_file import StateFile, StatefulOptions

MIN_BATCHED_INTERVAL_S = 5.0
"""Checks with a shorter interval run exactly on time."""


def catalogue_of(
    configuration: Configuration,
    node: str,
    only: frozenset[str] | None = None,
    pool: WorkerPool | None = None,
    *,
    is_read_only: bool = False,
) -> tuple[ScheduledCheck, ...]:
    """Return the checks that `node` runs, sorted by name.

    `only` restricts them to those names. With `pool`, they run in its workers. With `is_read_only`, they do not change their files in the
    state directory.
    """
    groups = [group for group in configuration.groups.values() if node in group.members]
    health = frozenset(name for group in groups for name in instance_of(group, node).health_checks)
    catalogue = []
    for name, configured in sorted(configuration.checks.items()):
        if (configured.on is None or node in configured.on) and (only is None or name in only):
            entry = _with_state_file(configured, StateFile(configuration.state_dir / node / "checks" / f"{name}.json", is_read_only))
            check = build_check(entry) if pool is None else _worker_check(pool, name, entry, health, configuration.defaults.every)
            catalogue.append(_scheduled(name, entry, configuration, check))
    return tuple(catalogue)


def _with_state_file(entry: CheckEntry, file: StateFile) -> CheckEntry:
    if not isinstance(entry.options, StatefulOptions):
        return entry
    copy = entry.model_copy()
    copy.cache_options(entry.options.with_state_file(file))
    return copy


def _worker_check(pool: WorkerPool, name: str, entry: CheckEntry, health: frozenset[str], default_every_s: float) -> WorkerCheck:
    identity = (pool, name, entry.type, entry.level)
    is_health = name in health
    is_batched = not is_health and (entry.every or default_every_s) >= MIN_BATCHED_INTERVAL_S
    if not is_plugin(entry.type):
        kind = load_kind_cached(entry.type)
        options = options_of(entry)
        return WorkerCheck(*identity, options, partial(kind, entry.level, options), kind.part, is_health=is_health, is_batched=is_batched)
    return WorkerCheck(
        *identity,
        (entry.extra_values, entry.severity, entry.labels, entry.objective),
        partial(build_check, entry),
        is_plugin=True,
        is_health=is_health,
        is_batched=is_batched,
    )


def _scheduled(name: str, entry: CheckEntry, configuration: Configuration, check: AnyCheck | WorkerCheck) -> ScheduledCheck:
    defaults = configuration.defaults
    return ScheduledCheck(
        name=name,
        check=check,
        every_s=entry.every or defaults.every,
        timeout_s=entry.timeout or defaults.timeout,
        rise=entry.rise or defaults.rise,
        fall=entry.fall or defaults.fall,
        requires=entry.requires,
        severity=Severity(entry.severity) if entry.severity in tuple(Severity) else Severity.CRITICAL,
        labels=labels_of(entry.labels),
    )
