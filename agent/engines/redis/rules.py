"""The rules for Redis: how a member's history relates to the leader's, and what a restart loses. Pure.

A primary writes one stream under a replication ID. A promotion starts a new ID at an offset of the old one and remembers it, so a replica
that is not past that offset continues with a partial resync. All others need a full synchronisation, which Redis detects itself. The reader
maps each ID to one of the group's timelines; timeline 0 is an ID that the group never had.

A killed server loses whatever it had not saved, which is everything without persistence. If it were restarted and promoted, its replicas
would discard the data that they still have. A restarted lease holder therefore yields to a member that has more.

With an append-only file, a server has all but the last moment of its data, but no replication ID; its agent recorded a lower bound for its
position beforehand. If several members restart this way, the holder's own file is the best, because the others replicated from it. That
requires a record on the newest timeline: a replica's file stays an old one until it has been rewritten after a full synchronisation.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.engine_contract import Loss, RejoinStep
from agent.decision.lease import LeaseRecord, Position
from agent.decision.view import MemberView, ServiceState, ServiceView
from agent.engines.postgres.rules import PostgresEngine, timelines_reserved_after
from agent.toolkit.instant import observer_elapsed_s

EMPTY_POSITION = Position(0, 0)
"""The position of an empty server, which has no keys and no history."""
UNKNOWN_POSITION = (
    "the position of its data is unknown (Redis keeps no replication ID with appendonly, and no recorded position matches). "
    "Start the last primary's host. If that is permanently lost, `quorate status` prints the `failover` or `recover` command"
)


class RedisEngine:
    """The engine `redis`."""

    has_data = True
    survives_a_crash = False

    def __init__(self) -> None:
        self._timeline_rules = PostgresEngine()
        """Timelines and their switch points follow the same rules as in Postgres."""

    def is_recoverable(self, lsn: int) -> bool:
        """Return False, because Redis loses what it has not saved."""
        del lsn
        return False

    def rejoin(self, service: ServiceView, leader: MemberView, record: LeaseRecord, node: str) -> RejoinStep:
        """Return FOLLOW if this member's history is a prefix of the leader's or it already replicates from it, and otherwise COPY.

        This is called for a server that is down only if it fails to start.
        """
        del record, node
        if service.state is ServiceState.DOWN:
            return RejoinStep.COPY if leader.state is ServiceState.PRIMARY else RejoinStep.WAIT
        if service.upstream == leader.name and (service.receiving or service.is_copying):
            return RejoinStep.FOLLOW
        if service.position is None or leader.position is None or leader.state is not ServiceState.PRIMARY:
            # A leader that is not promoted yet would refuse, and Redis retries only after a second, when the backlog may have moved on.
            return RejoinStep.WAIT
        is_same_timeline = service.position.timeline == leader.position.timeline and not service.is_reloaded
        is_prefix = any(
            branch.timeline == service.position.timeline != 0 and service.position.lsn <= branch.switch_lsn for branch in leader.history
        )
        return RejoinStep.FOLLOW if is_same_timeline or (is_prefix and not service.is_reloaded) else RejoinStep.COPY

    def divergence(self, member: MemberView, record: LeaseRecord) -> str:
        """Return why the member is not in the group's history, or "".

        It is in the history if it has the newest replication ID, or an ancestor and is not past the switch point.
        """
        if member.position is not None and member.position.timeline == 0 and record.newest_promotion is not None:
            return (
                UNKNOWN_POSITION
                if _has_data_of_unknown_age(member)
                else "it is empty: Redis started without its data, or has never replicated from a primary"
            )
        if _has_file_of_unrecorded_timeline(member, record):
            return ""
        return self._timeline_rules.divergence(member, record)

    def loss(self, service: ServiceView, others: Mapping[str, MemberView | None], record: LeaseRecord, held_s: float) -> Loss | None:
        """Return the data loss that this leader may have suffered in a restart, or None.

        There is none if the group has never had a primary, or if this member was elected for its final position and has kept running since.
        A restarted leader waits half the ttl for the other members to report: every running agent does so within that time, because a
        renewal takes less. If it has just taken the lease, it also waits for the servers that their agents are about to start.
        """
        newest = record.newest_promotion
        was_last_leader = any(
            epoch == record.epoch or (newest is not None and epoch == newest.epoch) for epoch, _ in service.promoted_timelines
        )
        was_elected = service.stopped_for_epoch is not None and service.stopped_for_epoch < record.epoch
        was_elected = was_elected and not was_last_leader and not _held_the_lease(service.stopped_for_epoch, record)
        if (newest is None and not was_last_leader) or was_elected or not others:
            return None
        position = service.position or EMPTY_POSITION
        led_timelines = [
            0 if newest is None else newest.timeline,
            *(timeline for epoch, timeline in service.promoted_timelines if epoch == record.epoch),
        ]
        is_on_old_timeline = position.timeline < max(led_timelines)
        has_newest_file = service.state is ServiceState.DOWN or is_current_file(service, is_on_old_timeline=is_on_old_timeline)
        rivals = {
            name: member
            for name, member in others.items()
            if member is not None and _can_lead_instead(member, has_newest_file=has_newest_file)
        }
        valid_rivals = {name: member for name, member in rivals.items() if not self.divergence(member, record)}
        node_ahead = next((name for name, member in valid_rivals.items() if (member.position or EMPTY_POSITION) > position), None)
        if node_ahead is not None and service.state is ServiceState.DOWN:
            return Loss(f"Redis stopped, and {node_ahead} has data that it may not have saved")
        if node_ahead is not None and position.timeline == 0 and position != EMPTY_POSITION:
            return Loss(f"Redis restarted with data of unknown age, and {node_ahead} may have newer data")
        if node_ahead is not None:
            return Loss(f"Redis restarted without data that {node_ahead} still has")
        if (
            service.since is not None
            and service.polled_at is not None
            and observer_elapsed_s(service.since, service.polled_at) < record.terms.ttl_s / 2
        ):
            return Loss("Redis restarted; waiting for the other members to report, because they may have more data", is_inconclusive=True)
        if is_current_file(service, is_on_old_timeline=is_on_old_timeline):
            return None
        lacks_writes = record.wrote_to is None or position < record.wrote_to or _has_changed_hands(record)
        uncertain = [
            name
            for name, member in others.items()
            if _may_have_more(member, service, is_on_old_timeline=is_on_old_timeline)
            or (lacks_writes and (has_unknown_position(member) or _may_start_soon(member, record, held_s)))
        ]
        if not uncertain:
            return None
        restarted = f"Redis restarted {'empty' if position == EMPTY_POSITION else 'from its saved data'}"
        return Loss(
            f"{restarted}, and {', '.join(uncertain)} may have more data (to continue without it, use `quorate recover`)",
            is_inconclusive=True,
        )


def _has_file_of_unrecorded_timeline(member: MemberView, record: LeaseRecord) -> bool:
    """Return whether the member has reloaded a file from a promotion that the lease record shows only as reserved.

    Its switch point is unknown. But only a leader assigns a timeline to a replication ID, so that timeline continues the group's history.
    """
    newest = record.newest_promotion
    if newest is None or member.position is None or not member.is_reloaded:
        return False
    return member.position.timeline in timelines_reserved_after(newest, record)


def _held_the_lease(epoch: int | None, record: LeaseRecord) -> bool:
    """Return whether the current lease holder also held the lease in `epoch`.

    If so, it has reacquired its own lease, and was not elected for having the best position. An epoch is missing from the promotions if
    the previous holder reacquired the lease while its server was down, so the last entry up to that epoch names its holder.
    """
    holders = [promotion.node for promotion in record.promotions if epoch is not None and promotion.epoch <= epoch]
    return holders[-1:] == [record.holder]


def is_current_file(service: ServiceView, *, is_on_old_timeline: bool) -> bool:
    """Return whether the server has loaded an append-only file that was up to date while the last primary was accepting writes."""
    return service.is_reloaded and not is_on_old_timeline


def has_unknown_position(member: MemberView | None) -> bool:
    """Return whether a server may be running with data that it cannot report, as while it loads a full synchronisation."""
    return member is not None and member.position is None and member.state is not ServiceState.DOWN


def _has_changed_hands(record: LeaseRecord) -> bool:
    """Return whether another member has held the lease since the last promotion. `wrote_to` is then no longer the last primary's."""
    newest = record.newest_promotion
    return newest is not None and any(entry.epoch > newest.epoch and entry.node != record.holder for entry in record.promotions)


def _may_start_soon(member: MemberView | None, record: LeaseRecord, held_s: float) -> bool:
    """Return whether a new leader waits for a stopped server whose agent is running. A member stops it to release the lease."""
    return member is not None and member.state is ServiceState.DOWN and held_s < record.terms.ttl_s


def _can_lead_instead(member: MemberView, *, has_newest_file: bool) -> bool:
    """Return whether the member is a standby that may have more data than this leader.

    `has_newest_file` means that this leader has the last primary's append-only file. A replica that has restarted from its own file cannot
    have more data than that.
    """
    return member.state is ServiceState.STANDBY and not (member.is_reloaded and has_newest_file)


def _has_data_of_unknown_age(member: MemberView) -> bool:
    """Return whether the member has data at an unknown position. Redis keeps no replication ID when it loads an append-only file."""
    return member.position is not None and member.position.timeline == 0 and member.position != EMPTY_POSITION


def _may_have_more(member: MemberView | None, service: ServiceView, *, is_on_old_timeline: bool) -> bool:
    """Return whether `member`, whose position cannot be compared with this server's, may have data that this server lost.

    `is_on_old_timeline` means that this server lost everything that was written while it was the leader.
    """
    position = service.position or EMPTY_POSITION
    if position == EMPTY_POSITION:
        return member is None or member.state is ServiceState.UNKNOWN or member.position != EMPTY_POSITION
    had_more = member is not None and member.state is ServiceState.UNKNOWN and (member.position or EMPTY_POSITION) > position
    if service.is_reloaded:
        return had_more
    if member is None or (is_on_old_timeline and member.state is not ServiceState.STANDBY):
        return is_on_old_timeline
    return _has_data_of_unknown_age(member) or had_more
