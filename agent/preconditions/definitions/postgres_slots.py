"""Whether the primary's replication slots would survive a change of leader. A planned change that would lose one is refused."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator
from functools import partial

from agent.decision.election.candidate import exclusion_by_settings
from agent.decision.election.fitness import planned_change
from agent.decision.election.quorum import is_fresh
from agent.decision.severity import Severity
from agent.decision.view import LogicalSlots, View
from agent.engines.contract import CopiesSlots, HasInventory
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, untestable
from agent.toolkit.instant import Instant

_slots = partial(
    precondition, Scope.MEMBER, Severity.WARNING, rules_out_successor=True, needs_agent=True, every_s=5.0, topic="status_warning"
)


def _service(context: Context) -> object:
    assert context.agent is not None
    return context.agent.parts.groups[context.group_name].context.service


@_slots(
    consequence="its consumer would have to resynchronise",
    remedy="From Postgres 17, set `logical_slots: failover` and the slot's option `failover`",
    confirm_s=0.0,
)
async def logical_slots(context: Context) -> AsyncIterator[Observation]:
    """Each [logical slot](postgres.md#logical-replication) has a copy on every candidate, and its consumer cannot get ahead of them."""
    view = context.view
    service = _service(context)
    if view is not None and context.is_leader and isinstance(service, HasInventory):
        inventory = await service.read_inventory() if planned_change(view) else view.service.inventory
        for observation in logical_slot_faults(() if inventory is None else inventory.logical_slots, view, context.clock.now()):
            yield observation


def logical_slot_faults(slots: Iterable[str], view: View, now: Instant) -> Iterator[Observation]:
    """Compare the leader's slots with the candidates' copies. A switchover waits for a copy that quorate manages, so that refuses none."""
    record = view.lease.record
    state = view.members[view.node].logical_slots or LogicalSlots()
    copies = {
        name: (member.logical_slots or LogicalSlots()).failover
        for name, member in sorted(view.members.items())
        if name != view.node and name in view.group.members and is_fresh(member, view.group.renew_s, now)
        if not exclusion_by_settings(name, view.group, record, member)
    }
    sync_set = None if record is None else record.sync_set
    not_awaited = " or ".join(name for name in copies if (sync_set is None or name in sync_set) and name not in state.awaited)
    for slot in slots:
        if without_copy := " or ".join(name for name in copies if slot not in copies[name]):
            member = "" if state.is_managed and slot in state.failover else view.node
            yield failed(slot, f"logical replication slot {slot} is lost if {without_copy} is promoted", member=member)
        elif not_awaited:
            yield failed(
                slot,
                f"synchronized_standby_slots does not hold back the consumer of logical replication slot {slot}",
                member="",
                consequence=f"it can skip changes if {not_awaited} is promoted",
                remedy="Check max_replication_slots" if state.is_managed else "Set `logical_slots: failover`",
            )


@_slots(
    consequence="its consumer would miss WAL if that member is promoted",
    remedy="Let the consumer catch up, or drop the slot if it is unused. If there is no copy, raise max_replication_slots",
)
async def physical_slots(context: Context) -> AsyncIterator[Observation]:
    """Each standby has a [copy](postgres.md#replication-slots) of each physical slot of the primary, with the same WAL."""
    view = context.view
    service = _service(context)
    if view is None or not context.is_server_running or not isinstance(service, CopiesSlots):
        return
    uncopied = await service.uncopied_slots(refresh=bool(planned_change(view)))
    leader = None if view.lease.record is None else view.members.get(view.lease.record.holder)
    if uncopied is None and leader is not None and leader.inventory is not None and leader.inventory.physical_slots:
        yield untestable("", f"{context.node} cannot read the replication slots of {leader.name}")
    for slot in uncopied or ():
        yield failed(slot, f"{context.node} has no complete copy of physical replication slot {slot}")
