"""Extracts the parts of a status document whose changes must be shown at once. No I/O is done.

Ages, positions and messages with numbers change constantly and are left out.
"""

from __future__ import annotations

from agent.reporting.status import GroupStatus, StatusDocument


def significant_fields(document: StatusDocument) -> tuple[object, ...]:
    """Return a value that changes whenever the document changes in a way that should be shown immediately."""
    watchdog = document.watchdog
    return (
        tuple(map(_group_fields, document.groups)),
        tuple((check.name, check.status) for check in document.checks),
        tuple((gate.name, gate.state) for gate in document.gates),
        tuple(
            (node.name, node.silent_s is None, node.healthy_checks, tuple((check.name, check.status) for check in node.checks))
            for node in document.others
        ),
        tuple((job.identity, job.step, job.question) for job in document.jobs.open),
        tuple((entry.group, entry.status) for entry in document.backups),
        tuple(
            (entry.name, tuple(entry.weights.items()), *((tuple(p.weights.items()), p.problem) for p in entry.proxies))
            for entry in document.traffic
        ),
        (document.silences, document.remediations),
        (document.coordination.up, watchdog is None or watchdog.alive, len(document.state_problems)),
    )


def _group_fields(group: GroupStatus) -> tuple[object, ...]:
    members = tuple(
        (entry.name, entry.role, entry.healthy, entry.receiving, entry.problem, bool(entry.last_error)) for entry in group.members
    )
    intents = tuple(intent.identity for intent in group.intents) + tuple(order.identity for order in group.orders)
    awaited_standbys = None if group.sync_wait is None else group.sync_wait.standbys
    leadership = (group.leader, group.epoch, group.paused, group.heirs, tuple((site.name, site.is_active) for site in group.sites))
    return (group.name, group.verdict, leadership, members, intents, awaited_standbys, len(group.findings))
