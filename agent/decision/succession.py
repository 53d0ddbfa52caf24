"""Elections: which member bootstraps a group, which takes a free lease and when, and its first synchronous standby. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from agent.decision import candidate, durability
from agent.decision.command import FormGroup
from agent.decision.context import Context
from agent.decision.group import Durability
from agent.decision.lease import Position
from agent.decision.quorum import is_fresh
from agent.decision.records import promised
from agent.decision.view import FormationConsent, ServiceState
from agent.decision.wording import state_text
from agent.toolkit.instant import Instant, observer_elapsed_s

FAILED_FORMATIONS = 3
"""After this many failed attempts to bootstrap with a running primary, that primary is stopped."""
ONLY_THAT_ONE = "Configure only the member with the right data until the group is bootstrapped; members added later copy from it"


def runs_already(ctx: Context) -> bool:
    """Return whether the group can be bootstrapped without stopping the local service, which an operator started as the only primary.

    That is not done for Redis, which must save its data first. Nor is it done after repeated failures, or when an attempt has an unknown
    outcome and its first deadline is armed. The service is then stopped like any other.
    """
    own = ctx.group.members.get(ctx.view.node)
    last = ctx.view.outcomes.get(FormGroup.stored_as)
    is_there = ctx.never_formed and ctx.state is ServiceState.PRIMARY and not ctx.view.service.sealed
    is_free = ctx.view.fences.armed_epoch is None or ctx.in_flight(FormGroup)
    if not is_there or not is_free or (last is not None and last.failures >= FAILED_FORMATIONS):
        return False
    keeps_all = ctx.engine.has_data and ctx.engine.survives_a_crash
    others = (member for name, member in ctx.view.members.items() if name != ctx.view.node)
    return keeps_all and own is not None and own.may_lead and all(m.state is not ServiceState.PRIMARY for m in others)


def first_to_form(ctx: Context) -> bool:
    """Return whether every configured member has confirmed, all belong to one cluster, and this node has the best data.

    Only confirmations from the agents that are running now count. A restarted agent has forgotten what it confirmed before.
    """
    given = _given(ctx)
    if not given or ctx.view.node not in given:
        return False
    with_data = {n: w for n, w in given.items() if w.position is not None}
    if len({w.system_identifier for w in with_data.values()}) > 1 or undecided(ctx):
        return False
    counted = _counted(with_data)
    allowed = [n for n in counted if not _why_never(ctx, n)]
    return bool(allowed) and min(allowed, key=lambda n: _formation_key(ctx, n, counted[n])) == ctx.view.node


def is_outdone(ctx: Context) -> bool:
    """Return whether all members have confirmed, and another one has newer data or the newest cannot be determined."""
    return bool(_given(ctx)) and not first_to_form(ctx)


def undecided(ctx: Context) -> str:
    """Return why an operator must choose the data that the group begins with, or an empty string if that is not necessary.

    Offsets under different replication IDs cannot be compared: a replica that was disconnected long ago may have the highest.
    """
    counted = {n: w for n, w in _counted(_given(ctx)).items() if w.replication_id}
    is_undated = any((w.position or Position(0, 0)).timeline == 0 for w in counted.values())
    names = " or ".join(sorted(counted))
    if is_undated and len({w.replication_id for w in counted.values()}) > 1:
        return f"cannot determine whether {names} has the newest data. {ONLY_THAT_ONE}"
    if counted and all(_why_never(ctx, n) for n in counted):
        return f"{names} has the newest data, but is {_why_never(ctx, min(counted))}"
    return ""


def _why_never(ctx: Context, name: str) -> str:
    return candidate.why_never(name, ctx.group, None, ctx.view.members.get(name))


def silent_on_their_word(ctx: Context) -> tuple[str, ...]:
    """Return the other members that have not confirmed the bootstrap yet, each with the state of its service."""
    given = {name for name, word in ctx.view.words.items() if _speaks(ctx, word)}
    missing = (
        ctx.view.members[name] for name in sorted(ctx.group.members) if name not in {*given, ctx.view.node} and name in ctx.view.members
    )
    return tuple(f"{member.name} ({member.problem or state_text(ctx.group.engine, member.state)})" for member in missing)


def unheard(ctx: Context) -> tuple[str, ...]:
    """Return the members whose agents are unreachable. The group cannot be bootstrapped without them."""
    return tuple(
        sorted(n for n in ctx.group.members if n != ctx.view.node and not is_fresh(ctx.view.members.get(n), ctx.group.renew_s, ctx.now))
    )


def _counted(words: Mapping[str, FormationConsent]) -> Mapping[str, FormationConsent]:
    """Return the confirmations of the members that may have the newest data.

    If positions cannot be compared, those are the servers that clients wrote to, provided that they still have that data.
    """
    return {n: w for n, w in words.items() if w.took_writes and w.replication_id} or words


def _given(ctx: Context) -> Mapping[str, FormationConsent]:
    """Return the bootstrap confirmations of all members, or none at all while any is missing.

    A running primary that is adopted needs no stored one, because its current state is used. A streaming standby has nothing newer than
    that primary, although its confirmation may be more recent than the last poll of the primary.
    """
    given = {n: w for n, w in ctx.view.words.items() if n in ctx.group.members and _speaks(ctx, w)}
    if runs_already(ctx):
        own = ctx.view.service
        node = ctx.view.node
        here = own.position or Position(0, 0)
        for name, word in given.items():
            if ctx.view.members[name].receiving and word.position is not None:
                given[name] = replace(word, position=min(word.position, here))
        given[node] = FormationConsent(node, 0, ctx.view.incarnation, own.position, own.system_identifier, own.history, took_writes=True)
    return given if len(given) == len(ctx.group.members) else {}


def _speaks(ctx: Context, word: FormationConsent) -> bool:
    """Return whether the confirmation is from the member's current agent run, and its service is still not a primary."""
    member = ctx.view.members.get(word.node)
    return member is not None and member.incarnation == word.incarnation and member.state is not ServiceState.PRIMARY


def _formation_key(ctx: Context, name: str, word: FormationConsent) -> tuple[int, int, bool, int, str]:
    """Sort by position. With equal data, the member that was the primary comes first, regardless of priorities."""
    position = word.position or Position(0, 0)
    is_idle = not word.took_writes
    return (-position.timeline, -position.lsn, is_idle, -ctx.group.members[name].priority, name)


def chosen(ctx: Context) -> bool:
    """Return whether this node's time to take the free lease has come."""
    turn = turn_comes_at(ctx)
    return turn is not None and observer_elapsed_s(turn, ctx.now) >= 0


def turn_comes_at(ctx: Context) -> Instant | None:
    """Return when this node may take the free lease: at once for the first candidate, and later for each lower rank.

    A switchover target has takeover_wait to itself. After a power failure of all Redis hosts, the last leader comes first, because its file
    has the most data. It has restart_timeout to reacquire or release its lease.
    """
    began = ctx.vacancy_began
    record = ctx.record
    if began is None or record is None or not ctx.is_vacancy or ctx.view.node not in ctx.ranking.order:
        return None
    if record.heir is not None and record.is_vacant:
        if _is_ready_heir(ctx):
            return began
        first = began.after(record.terms.takeover_wait_s)
    elif ctx.view.service.is_reloaded and not ctx.was_given_up and not ctx.is_holder_by_record:
        first = began.after(ctx.group.restart_timeout_s)
    else:
        first = began
    ranked = first.after(site_delay_s(ctx, ctx.view.node) + ctx.ranking.order.index(ctx.view.node) * candidate.RANK_STEP_S)
    if not ctx.engine.has_data or candidate.has_gathered(ctx.group, record, ctx.view.members, began, ctx.now):
        return ranked
    return ranked.after(candidate.GATHERING_S)


def site_delay_s(ctx: Context, node: str) -> float:
    """Return how long a member in another site leaves a free lease to the last leader's site.

    An expired lease may mean a short partition, whereas a released one shows that the site is reachable.
    """
    group = ctx.group
    record = ctx.record
    if group.sites is None or record is None or not group.are_apart(node, record.holder):
        return 0.0
    if not ctx.was_given_up:
        return group.sites.failover_delay_s
    is_wanted_there = any(name != record.holder and not group.are_apart(name, record.holder) for name in ctx.ranking.eligible_soon)
    return group.terms.takeover_wait_s if is_wanted_there else 0.0


def _is_ready_heir(ctx: Context) -> bool:
    """Return whether this node is the switchover target and has everything up to the old primary's final position."""
    record = ctx.record
    position = ctx.view.service.position
    if record is None or record.heir != ctx.view.node or position is None:
        return False
    return record.final_position is None or position.lsn >= record.final_position.lsn


def first_sync_names(ctx: Context) -> tuple[str, ...] | None:
    """Return the standbys that the promoted service waits for from its very first commit, or None in `async`.

    A recorded sync set takes precedence, even if its members are down. After a restart in place, the record still guarantees that they have
    every acknowledged write, whatever the configuration now contains.
    """
    if already := promised(ctx):
        return tuple(sorted(already))
    if ctx.group.durability is not Durability.SYNC:
        return None
    group = durability.without_delayed(ctx.group, ctx.view.members)
    live = [
        (not durability.is_preferred(group, ctx.view.node, n), -(m.position or Position(0, 0)).lsn, -ctx.group.members[n].priority, n)
        for n, m in ctx.view.members.items()
        if n in ctx.group.members
        and n != ctx.view.node
        and m.state is ServiceState.STANDBY
        and not m.is_shutting_down
        and m.diverged is None
        and is_fresh(m, ctx.group.renew_s, ctx.now)
        and group.members[n].may_be_synchronous
    ]
    return (min(live)[-1],) if live else durability.names_when_alone(group)
