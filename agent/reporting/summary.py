"""Extracts the parts of a status document whose changes must be shown at once. No I/O is done.

Ages, positions and messages with numbers change constantly and are left out.
"""

from __future__ import annotations

from agent.reporting.status import GroupStatus, StatusDocument


def gist(document: StatusDocument) -> tuple[object, ...]:
    """Return a value that changes whenever the document changes in a way that should be shown immediately."""
    watchdog = document.watchdog
    return (
        tuple(map(_of_group, document.groups)),
        tuple((check.name, check.status) for check in document.checks),
        tuple((gate.name, gate.state) for gate in document.gates),
        tuple(
            (node.name, node.silent_s is None, node.healthy_checks, tuple((check.name, check.status) for check in node.checks))
            for node in document.others
        ),
        tuple((job.identity, job.step, job.question) for job in document.jobs.open),
        tuple((each.group, each.status) for each in document.backups),
        tuple(
            (each.name, tuple(each.weights.items()), *((tuple(p.weights.items()), p.problem) for p in each.proxies))
            for each in document.traffic
        ),
        (document.coordination.up, watchdog is None or watchdog.alive, len(document.state_problems)),
    )


def _of_group(group: GroupStatus) -> tuple[object, ...]:
    members = tuple((each.name, each.role, each.healthy, each.receiving, each.problem, bool(each.last_error)) for each in group.members)
    intents = tuple(intent.identity for intent in group.intents) + tuple(order.identity for order in group.orders)
    waits = None if group.sync_wait is None else group.sync_wait.standbys
    leadership = (group.leader, group.epoch, group.paused, group.heirs, tuple((site.name, site.is_active) for site in group.sites))
    return (group.name, group.verdict, leadership, members, intents, waits, len(group.warnings))
