"""What a forced failover or a recovery may lose, and the evidence that it loses nothing. Pure.

That no node knows of a loss is no such evidence: the only member with the last writes may be stopped, empty or restored from a snapshot.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from agent.decision.context import Context
from agent.decision.lease import LeaseState, Position
from agent.decision.operator import order_checks
from agent.decision.operator.order import DataLoss
from agent.decision.operator.order_checks import reachable_nodes, running_primary
from agent.decision.replication.acknowledged import missing_bytes
from agent.decision.replication.divergence import extra_bytes, is_on_same_timeline
from agent.decision.view import MemberView, ServiceState
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.text import size_text

MAX_CLOCK_SKEW_S = 3600.0
"""A commit time that is further than this in the future is not shown."""
RUNNING_STATES = (ServiceState.STANDBY, ServiceState.PRIMARY)


def other_members(ctx: Context, nodes: Mapping[str, MemberView], target: MemberView) -> list[MemberView]:
    """Return the members other than `target` whose data is compared with the target's to estimate a loss.

    Diverged members are left out, because their extra writes were abandoned earlier and remain on those members.
    """
    return [member for name, member in nodes.items() if name != target.name and name in ctx.group.members and member.diverged is None]


def _missing_bytes(ctx: Context, target: MemberView, *, restored: bool = False) -> int:
    """Return how many bytes `target` is known to lack, compared with the member that is furthest ahead of it.

    The comparison includes unreachable members, and the last recorded position of the last leader.
    """
    members = other_members(ctx, ctx.view.members, target)
    if has_the_newest_data(ctx, target) and not restored:
        return max((known_extra_bytes(ctx, member, target) for member in members), default=0)
    return max([bytes_behind_record(ctx, target), *(extra_bytes(member, target) for member in members)])


def known_extra_bytes(ctx: Context, member: MemberView, target: MemberView) -> int:
    """Return how many bytes `member` is known to have that `target` lacks. The last primary's reported position may be out of date."""
    is_unknown = target.position is None or (has_the_newest_data(ctx, target) and is_on_same_timeline(member, target))
    return 0 if is_unknown else extra_bytes(member, target)


def bytes_behind_record(ctx: Context, member: MemberView) -> int:
    """Return how far the member is behind the furthest position of the last leader that any node remembers."""
    epoch = order_checks.highest_epoch(ctx)
    recorded = [epoch_state.wrote_to for epoch_state in order_checks.epoch_states(ctx) if epoch_state.epoch == epoch]
    recorded += [node.leader_wrote_to for node in reachable_nodes(ctx).values()]
    return max([0, *(_bytes_behind(member, position) for position in recorded if position is not None)])


def _bytes_behind(target: MemberView, position: Position) -> int:
    switch_lsn = next((branch.switch_lsn for branch in target.history if branch.timeline == position.timeline), None)
    return position.lsn - (switch_lsn or (0 if target.position is None else target.position.lsn))


def estimate_loss(ctx: Context, target: MemberView, wall_s: float, *, restored: bool = False) -> DataLoss:
    """Return what promoting the target may lose. Each message begins with the target's name."""
    record = ctx.record
    is_protected = record is not None and record.protects_commits and not restored and not order_checks.is_untrusted(ctx)
    if is_protected and record is not None and target.name in (record.sync_set or ()) and not missing_bytes(target, record):
        return DataLoss(f"{target.name} may lack only writes that were acknowledged without it, because it is the synchronous standby")
    if record is not None and target.system_identifier != record.system_identifier and target.position is not None:
        return DataLoss(f"{target.name} has another system identifier, so its data cannot be compared. Whatever it lacks is lost")
    lost_bytes = None if target.position is None else _missing_bytes(ctx, target, restored=restored) or None
    size_message = f"{target.name} lacks at least {size_text(lost_bytes)}" if lost_bytes else _unknown_loss_text(ctx, target)
    if restored:
        return DataLoss(f"{size_message}. Everything after the restore point is lost", lost_bytes)
    complete_until = complete_until_wall_s(ctx, target, wall_s)
    if complete_until is None or not 0 < complete_until < wall_s + MAX_CLOCK_SKEW_S:
        return DataLoss(f"{size_message}. The time of its last write is unknown", lost_bytes)
    sentence = f"{size_message}. Any writes after {_time_of_day(complete_until)} are lost"
    lost_s = longest_loss_s(ctx, wall_s - complete_until)
    return DataLoss(sentence if lost_s is None else f"{sentence} (up to {lost_s:.0f} s of them)", lost_bytes, complete_until, lost_s)


def _unknown_loss_text(ctx: Context, target: MemberView) -> str:
    stopped = [member for member in _members_with_data(ctx, target) if member.state not in RUNNING_STATES]
    if not stopped:
        return f"{target.name} may lack writes that no node has seen"
    names = " and ".join(member.name for member in stopped)
    if any(member.state in (ServiceState.UNKNOWN, ServiceState.HUNG) for member in stopped):
        return f"{target.name} may lack writes, because {names} cannot be queried"
    return f"{target.name} may lack writes, because {names} {'is' if len(stopped) == 1 else 'are'} not running and cannot be compared yet"


def complete_until_wall_s(ctx: Context, target: MemberView, wall_s: float) -> float | None:
    """Return the wall-clock time up to which `target` has every write, or None if that is unknown.

    Postgres reports the time of a commit. Redis reports only when it last received data, which may have been written long before. So the
    time from Redis is used only if the replica has reached the position in the last lease renewal, and this node knows when that renewal
    happened.
    """
    since = target.last_write_wall_s
    if since is None or ctx.engine.survives_a_crash:
        return since
    record = ctx.record
    observed_lease = ctx.view.lease.observed_lease
    if record is None or observed_lease is None or record.wrote_to is None or target.position is None or order_checks.is_untrusted(ctx):
        return None
    was_promoted = any(promotion.epoch == record.epoch and not promotion.is_reserved for promotion in record.promotions)
    is_current = record.state is LeaseState.HELD and was_promoted and target.position >= record.wrote_to
    reads_since = ctx.view.coordination.connected_since
    saw_the_renewal = reads_since is not None and observer_elapsed_s(reads_since, observed_lease.since) >= record.terms.ttl_s
    if not is_current or not saw_the_renewal:
        return None
    return min(since, wall_s - ctx.lease_unchanged_s) - record.terms.ttl_s


def longest_loss_s(ctx: Context, age_s: float) -> float | None:
    """Return an upper bound, in seconds, for the period whose writes are lost.

    Return None if the loss may still grow, or the clocks disagree. `age_s` is the age of the member's data. The period does not end with
    the last lease renewal, because a primary keeps accepting writes after that in failsafe mode, in a pause, and when only the link between
    sites fails.
    """
    record = ctx.record
    has_leader = record is not None and record.state is LeaseState.HELD and record.holder in reachable_nodes(ctx)
    if has_leader or running_primary(ctx) is not None or age_s < 0:
        return None
    return float(math.ceil(age_s + ctx.group.renew_s))


def _time_of_day(wall_s: float) -> str:
    minutes, second = divmod(int(wall_s), 60)
    return f"{minutes // 60 % 24:02d}:{minutes % 60:02d}:{second:02d} UTC"


def has_the_newest_data(ctx: Context, member: MemberView) -> bool:
    """Return whether the member was the last primary, and so has the newest data unless its disk was restored.

    While it is not running, its reported position is only a lower bound.
    """
    is_complete = was_last_primary(ctx, member) and ctx.engine.survives_a_crash and member.state is not ServiceState.STANDBY
    return member.state is ServiceState.PRIMARY or is_complete


def was_last_primary(ctx: Context, member: MemberView) -> bool:
    epoch_state = member.epoch_state
    return epoch_state.was_primary and epoch_state.epoch == order_checks.highest_epoch(ctx)


def is_empty(member: MemberView) -> bool:
    return member.epoch_state.is_empty


def _members_with_data(ctx: Context, target: MemberView) -> list[MemberView]:
    return [member for member in (target, *other_members(ctx, reachable_nodes(ctx), target)) if not is_empty(member)]


def is_lossless(ctx: Context, target: MemberView) -> bool:
    """Return whether there is evidence that promoting the target loses nothing. The target verifies it later with the final positions.

    A primary that holds the lease has every write. Without one, every member with data must be running, so that it can be compared, and one
    of them must be known to have the last writes.
    """
    members = _members_with_data(ctx, target)
    primary = running_primary(ctx)
    if primary is None:
        are_comparable = all(member.state is ServiceState.STANDBY and not member.is_reloaded for member in members)
        return are_comparable and any(_has_the_last_writes(ctx, member) for member in members) and not _missing_bytes(ctx, target)
    holds_lease = primary.epoch_state.leads
    are_compared = holds_lease or all(member.state in RUNNING_STATES for member in members)
    gets_every_write = target is primary or (target.receiving and target.upstream == primary.name)
    has_everything = all(is_on_same_timeline(member, primary) or not extra_bytes(member, primary) for member in members)
    return are_compared and gets_every_write and has_everything


def _has_the_last_writes(ctx: Context, member: MemberView) -> bool:
    """Return whether this standby must have had every acknowledged write, and a lease record shows that it has not lost them since.

    A last primary whose agent remembers no record may have been restored to any earlier state.
    """
    record = ctx.record
    if not ctx.engine.survives_a_crash:
        return False
    if was_last_primary(ctx, member) and member.epoch_state.wrote_to is not None:
        return not bytes_behind_record(ctx, member)
    if record is None or not record.protects_commits or order_checks.is_untrusted(ctx):
        return False
    return member.name in (record.holder, *(record.sync_set or ())) and not missing_bytes(member, record)
