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

from agent.decision.engine_contract import Loss, Rejoin
from agent.decision.lease import LeaseRecord, Position
from agent.decision.view import MemberView, ServiceState, ServiceView
from agent.engines.postgres.rules import PostgresEngine, newest_promotion
from agent.toolkit.instant import observer_elapsed_s

NOTHING = Position(0, 0)
"""The position of an empty server, which has no keys and no history."""
UNDATED = (
    "the position of its data is unknown (Redis keeps no replication ID with appendonly, and no recorded position matches). "
    "Start the last primary's host. If that is permanently lost, `quorate status` prints the `failover` or `recover` command"
)


class RedisEngine:
    """The engine `redis`."""

    has_data = True
    survives_a_crash = False

    def __init__(self) -> None:
        self._timelines = PostgresEngine()
        """Timelines and their switch points follow the same rules as in Postgres."""

    def is_recoverable(self, lsn: int) -> bool:
        """Return False, because Redis loses what it has not saved."""
        del lsn
        return False

    def rejoin(self, own: ServiceView, leader: MemberView, record: LeaseRecord, node: str) -> Rejoin:
        """Return FOLLOW if this member's history is a prefix of the leader's or it already replicates from it, and otherwise COPY.

        This is called for a server that is down only if it fails to start.
        """
        del record, node
        if own.state is ServiceState.DOWN:
            return Rejoin.COPY if leader.state is ServiceState.PRIMARY else Rejoin.WAIT
        if own.upstream == leader.name and own.receiving:
            return Rejoin.FOLLOW
        if own.position is None or leader.position is None or leader.state not in (ServiceState.PRIMARY, ServiceState.STANDBY):
            return Rejoin.WAIT
        is_same = own.position.timeline == leader.position.timeline and not own.is_reloaded
        if leader.state is ServiceState.STANDBY:
            return Rejoin.FOLLOW if is_same and NOTHING < own.position <= leader.position else Rejoin.WAIT
        is_beginning = any(b.timeline == own.position.timeline != 0 and own.position.lsn <= b.switch_lsn for b in leader.history)
        return Rejoin.FOLLOW if is_same or (is_beginning and not own.is_reloaded) else Rejoin.COPY

    def divergence(self, member: MemberView, record: LeaseRecord) -> str:
        """Return why the member is not in the group's history, or "".

        It is in the history if it has the newest replication ID, or an ancestor and is not past the switch point.
        """
        if member.position is not None and member.position.timeline == 0 and newest_promotion(record) is not None:
            return UNDATED if _is_undated(member) else "it is empty: Redis started without its data, or has never replicated from a primary"
        return self._timelines.divergence(member, record)

    def loss(self, own: ServiceView, others: Mapping[str, MemberView | None], record: LeaseRecord) -> Loss | None:
        """Return the data loss that this leader may have suffered in a restart, or None.

        There is none if the group has never had a primary, or if this member was elected for its final position and has kept running since.
        A restarted leader waits half the ttl for the other members to report: every running agent does so within that time, because a
        renewal takes less.
        """
        newest = newest_promotion(record)
        led_last = any(epoch == record.epoch or (newest is not None and epoch == newest.epoch) for epoch, _ in own.own_timelines)
        was_chosen = own.stopped_for_epoch is not None and own.stopped_for_epoch < record.epoch
        was_chosen = was_chosen and not led_last and not _held_the_lease(own.stopped_for_epoch, record)
        if (newest is None and not led_last) or was_chosen or not others:
            return None
        mine = own.position or NOTHING
        led = [0 if newest is None else newest.timeline, *(timeline for epoch, timeline in own.own_timelines if epoch == record.epoch)]
        is_old = mine.timeline < max(led)
        has_newest_file = own.state is ServiceState.DOWN or is_current_file(own, is_old=is_old)
        rivals = {name: m for name, m in others.items() if m is not None and _may_lead_instead(m, has_newest_file=has_newest_file)}
        alive = {name: member for name, member in rivals.items() if not self.divergence(member, record)}
        more = next((name for name, member in alive.items() if (member.position or NOTHING) > mine), None)
        if more is not None and own.state is ServiceState.DOWN:
            return Loss(f"Redis stopped, and {more} has data that it may not have saved")
        if more is not None and mine.timeline == 0 and mine != NOTHING:
            return Loss(f"Redis restarted with data of unknown age, and {more} may have newer data")
        if more is not None:
            return Loss(f"Redis restarted without data that {more} still has")
        if own.since is not None and own.seen is not None and observer_elapsed_s(own.since, own.seen) < record.terms.ttl_s / 2:
            return Loss("Redis restarted; waiting for the other members to report, because they may have more data", may_pass=True)
        if is_current_file(own, is_old=is_old):
            return None
        lacks_writes = record.wrote_to is None or mine < record.wrote_to
        doubts = [
            name
            for name, member in others.items()
            if _may_have_more(member, own, is_old=is_old) or (lacks_writes and has_unknown_position(member))
        ]
        if not doubts:
            return None
        back = f"Redis restarted {'empty' if mine == NOTHING else 'from its saved data'}"
        return Loss(
            f"{back}, and {', '.join(doubts)} may have more data (to continue without it, use `quorate recover`)",
            may_pass=True,
        )


def _held_the_lease(epoch: int | None, record: LeaseRecord) -> bool:
    """Return whether the holder also held that epoch. A member that reacquires its own lease was not elected for its position."""
    return any((promotion.node, promotion.epoch) == (record.holder, epoch) for promotion in record.promotions)


def is_current_file(own: ServiceView, *, is_old: bool) -> bool:
    """Return whether the server has loaded an append-only file that was complete while the last primary was writing."""
    return own.is_reloaded and not is_old


def has_unknown_position(member: MemberView | None) -> bool:
    """Return whether a server may be running with data that it cannot report, as while it loads a full synchronisation."""
    return member is not None and member.position is None and member.state is not ServiceState.DOWN


def _may_lead_instead(member: MemberView, *, has_newest_file: bool) -> bool:
    """Return whether the member is a standby that may have more data than this leader.

    The file from which a replica has restarted cannot have more than the last primary's.
    """
    return member.state is ServiceState.STANDBY and not (member.is_reloaded and has_newest_file)


def _is_undated(member: MemberView) -> bool:
    """Return whether the member has data at an unknown position. Redis keeps no replication ID when it loads an append-only file."""
    return member.position is not None and member.position.timeline == 0 and member.position != NOTHING


def _may_have_more(member: MemberView | None, own: ServiceView, *, is_old: bool) -> bool:
    """Return whether a member that cannot be compared may have the data that this server lost.

    `is_on_old_timeline` means that this server lost everything that was written while it was the leader.
    """
    mine = own.position or NOTHING
    if mine == NOTHING:
        return member is None or member.state is ServiceState.UNKNOWN or member.position != NOTHING
    had_more = member is not None and member.state is ServiceState.UNKNOWN and (member.position or NOTHING) > mine
    if own.is_reloaded:
        return had_more
    if member is None or (is_old and member.state is not ServiceState.STANDBY):
        return is_old
    return _is_undated(member) or had_more
