"""Redis: how a member's history relates to the leader's, and what a restart loses. Pure.

Facts: a master writes one stream under a replication id; a promotion begins a new id at an offset of the old one, which it remembers, so
that a replica which went no farther takes up the stream (partial resync). All others are copied whole; Redis finds that out by itself.
Which of the group's timelines an id is, the reader says; timeline 0 is an id that the group never had.

A server that ends by force has lost what it had not saved, all of it where nothing is saved. Started anew and made master it would have its
replicas throw away what they still have. So a holder that was started anew lets whoever has more lead.

With an append-only file it has everything but the last moment, and no replication id: how far it had come at least, its agent noted before.
Of several that came back that way the holder's own file is the best, for the others received from it; if it loads.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.engine_contract import Loss, Rejoin
from agent.decision.lease import LeaseRecord, Position
from agent.decision.view import MemberView, ServiceState, ServiceView
from agent.engines.postgres.rules import PostgresEngine, newest_promotion
from agent.toolkit.instant import observer_elapsed_s

NOTHING = Position(0, 0)
"""Of a server without a key and without a history: it is empty."""
UNDATED = (
    "its data cannot be dated (Redis keeps no replication id with appendonly, and no note of it fits): start the last leader's host;"
    " if that is gone for good,"
    " keep only this member in the file, give the group a new name, and delete the old one's mark"
    " where a DNS name or a proxy follows the leader (alerts/README.md, QuorateSignpostElsewhere)"
)


class RedisEngine:
    """The engine `redis`."""

    has_data = True
    survives_a_crash = False

    def __init__(self) -> None:
        self._timelines = PostgresEngine()
        """Timelines and their switch points are judged alike."""

    def is_recoverable(self, lsn: int) -> bool:
        """Redis loses what it has not saved."""
        del lsn
        return False

    def rejoin(self, own: ServiceView, leader: MemberView, record: LeaseRecord, node: str) -> Rejoin:
        """FOLLOW when the own history is a beginning of the leader's, or Redis has made it one already; else COPY.

        One that is down is only asked for when it does not start.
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
        """A member is a part of the group's history when its replication id is the newest one, or an ancestor before its end."""
        if member.position is not None and member.position.timeline == 0 and newest_promotion(record) is not None:
            return UNDATED if _is_undated(member) else "it is empty: it was started without its history, or never followed a leader"
        return self._timelines.divergence(member, record)

    def loss(self, own: ServiceView, others: Mapping[str, MemberView | None], record: LeaseRecord) -> Loss | None:
        """Nothing where nobody led yet, or where it was chosen by its final position and has run on since.

        Whoever is alive is heard within half the ttl (a renewal takes less): so long one that was started anew asks around.
        """
        newest = newest_promotion(record)
        led_last = any(epoch == record.epoch or (newest is not None and epoch == newest.epoch) for epoch, _ in own.own_timelines)
        was_chosen = own.stopped_for_epoch is not None and own.stopped_for_epoch < record.epoch and not led_last
        if (newest is None and not led_last) or was_chosen or not others:
            return None
        mine = own.position or NOTHING
        alive = {name: m for name, m in others.items() if m is not None and _may_lead_instead(own, m) and not self.divergence(m, record)}
        more = next((name for name, member in alive.items() if (member.position or NOTHING) > mine), None)
        if more is not None and own.state is ServiceState.DOWN:
            return Loss(f"its service ended, and {more} has what it may not have saved")
        if more is not None:
            return Loss(f"it was started anew without what {more} still has")
        if own.since is not None and own.seen is not None and observer_elapsed_s(own.since, own.seen) < record.terms.ttl_s / 2:
            return Loss("it was started anew, and the others are heard first: they may have more", may_pass=True)
        if own.is_reloaded:
            return None
        led = [0 if newest is None else newest.timeline, *(timeline for epoch, timeline in own.own_timelines if epoch == record.epoch)]
        doubts = [name for name, member in others.items() if _may_have_more(member, mine, is_old=mine.timeline < max(led))]
        if not doubts:
            return None
        back = f"it came back {'empty' if mine == NOTHING else 'with what it had saved'}"
        return Loss(f"{back}, and {', '.join(doubts)} may have more (to do without that, take it out of the file)", may_pass=True)


def _may_lead_instead(own: ServiceView, member: MemberView) -> bool:
    """Not one that came back from its own file as this one did, or may yet."""
    both_came_back = member.is_reloaded and (own.is_reloaded or own.state is ServiceState.DOWN)
    return member.state is ServiceState.STANDBY and not both_came_back


def _is_undated(member: MemberView) -> bool:
    """Whether it has data and nobody can tell of when: Redis keeps no replication id when it starts from its append-only file."""
    return member.position is not None and member.position.timeline == 0 and member.position != NOTHING


def _may_have_more(member: MemberView | None, mine: Position, *, is_old: bool) -> bool:
    """Whether a member that cannot be compared may have what a server with the data `mine` lost. `is_old`: all of its time as leader."""
    if mine == NOTHING:
        return member is None or member.state is ServiceState.UNKNOWN or member.position != NOTHING
    if member is None or (is_old and member.state is not ServiceState.STANDBY):
        return is_old
    return _is_undated(member) or (member.state is ServiceState.UNKNOWN and (member.position or NOTHING) > mine)
