"""Finds the preconditions in definitions/, and selects those that apply to a node.

A module whose name begins with an engine, a coordinator or `vip` is imported only if the node has such a thing. It may import a client
library.
"""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Collection, Iterator, Mapping

from agent.configuration.model import Configuration
from agent.configuration.routing import vips_of
from agent.preconditions import definitions
from agent.preconditions.definition import Context, Precondition, RunningAgent, Scope
from agent.reporting.status import StatusDocument
from agent.toolkit.clock import Clock

OPTIONAL_SUBJECTS = frozenset({"postgres", "redis", "service", "sentinel", "consul", "etcd", "vip"})
REMOVED_NAMES = frozenset({"quick_resynchronisation", "single_container"})
"""Preconditions of 0.6.0, which files and scripts may still accept."""


def all_preconditions(subjects: Collection[str] = OPTIONAL_SUBJECTS) -> tuple[Precondition, ...]:
    """Import and return the preconditions, except those of the optional subjects that are not in `subjects`."""
    return tuple(entry for subject, name in _modules() if subject in subjects or not subject for entry in _preconditions_in(name))


def by_result_name(subjects: Collection[str] = OPTIONAL_SUBJECTS) -> Mapping[str, Precondition]:
    """Return the definition behind each name that users see."""
    return {result.name: entry.for_name(result.name) for entry in all_preconditions(subjects) for result in entry.result_names}


def _modules() -> Iterator[tuple[str, str]]:
    """Yield the optional subject, or an empty string, and the name of each module."""
    for module in pkgutil.iter_modules(definitions.__path__):
        subject = module.name.partition("_")[0]
        yield subject if subject in OPTIONAL_SUBJECTS else "", module.name


def _preconditions_in(name: str) -> Iterator[Precondition]:
    module = importlib.import_module(f"{definitions.__name__}.{name}")
    return (entry for entry in vars(module).values() if isinstance(entry, Precondition) and entry.test.__module__ == module.__name__)


def applicable(
    configuration: Configuration,
    node: str,
    clock: Clock,
    agent: RunningAgent | None = None,
    statuses: Mapping[str, StatusDocument | str] | None = None,
) -> tuple[tuple[Precondition, Context], ...]:
    """Return each precondition that `node` tests, once for each group that it concerns.

    Without a node, only the file is tested, and whatever `doctor` examines if there are `statuses`.
    """
    subjects = {
        name: {"", group.engine, *(["vip"] if vips_of(group) else [])}
        for name, group in configuration.groups.items()
        if node in group.members or node in group.witnesses
    }
    cluster = configuration.coordination.cluster
    shared = {"", "" if cluster is None else cluster.kind}
    selected = []
    for subject, module in _modules():
        groups = [name for name in subjects if subject in subjects[name] | shared]
        for entry in _preconditions_in(module) if groups or subject in shared else ():
            is_elsewhere = entry.only_in_check if agent else entry.needs_agent
            if is_elsewhere or (entry.scope is Scope.DOCTOR and statuses is None):
                continue
            names = _groups_in_scope(entry, configuration, node, groups)
            contexts = (Context(configuration, node, clock, name, agent, statuses=statuses or {}) for name in names)
            selected += [(entry, context) for context in contexts if entry.applies(context)]
    return tuple(selected)


def _groups_in_scope(entry: Precondition, configuration: Configuration, node: str, groups: list[str]) -> list[str]:
    if entry.scope in (Scope.FILE, Scope.DOCTOR) or (entry.scope is Scope.NODE and node):
        return [""]
    return [name for name in groups if entry.scope is not Scope.MEMBER or node in configuration.groups[name].members]
