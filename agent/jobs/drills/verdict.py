"""The results of a failover drill, and the rules for when it ends and whether it has passed. No I/O is done."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from agent.toolkit.text import pluralise, size_text

STEADY_S = 5.0
"""The drill watches until writes have been acknowledged for this long."""
MAX_WATCH_S = 600.0
MIN_CLIENT_TIMEOUT_S = 10.0


@dataclass(frozen=True, slots=True)
class Visit:
    """The observations of a site drill in the site to which it moved the group."""

    site: str
    home_site: str
    leader: str = ""
    outage_there_s: float | None = None
    outage_back_s: float | None = None
    problem: str = ""
    """Set if the client or the routing did not follow the group there."""


@dataclass(frozen=True, slots=True)
class Results:
    """The stored results. A measurement is None until it has been made."""

    rto_objective_s: float
    rpo_objective_s: float
    old_leader: str
    epoch: int
    """The group's epoch before the drill."""
    version: str
    guards: tuple[str, ...]
    """The names of the guards, all of which held."""
    notes: tuple[str, ...] = ()
    """What the drill does not test."""
    client: str = ""
    client_agent: tuple[str, ...] = ()
    """The node and the incarnation of the agent that runs the client."""
    has_interrupted: bool = False
    """Stored just before the interruption, so that the next leader can name the drill in the history."""
    new_leader: str | None = None
    rto_s: float | None = None
    rpo_s: float | None = None
    acknowledged: int = 0
    lost: int | None = None
    lost_bytes: int | None = None
    """According to the history, which also covers the writes of other clients."""
    failover_s: float | None = None
    """The outage according to the history, which does not include client routing."""
    client_error: str = ""
    """Set if the client's writes never resumed. `rto_s` is then a lower bound."""
    group_problem: str = ""
    routing_problem: str = ""
    visit: Visit | None = None
    """Only for a site drill. `rto_s` is then the longer of its two outages."""


@dataclass(frozen=True, slots=True)
class Observation:
    """The state of the group and the client, `elapsed_s` after the interruption. A problem is empty if there is none."""

    elapsed_s: float
    since_last_write_s: float
    """The time since the last acknowledged write."""
    is_steady: bool
    writes_problem: str
    members_problem: str
    routing_problem: str

    @property
    def has_resumed(self) -> bool:
        return self.since_last_write_s < STEADY_S


def waiting_for(observation: Observation, rto_objective_s: float) -> str:
    """Return what the drill is still waiting for, or an empty string if it can end.

    The drill waits up to `MAX_WATCH_S` for the group to recover. It waits only twice the RTO objective for client routing, because by then
    the drill has clearly failed.
    """
    client_timeout_s = max(2 * rto_objective_s, MIN_CLIENT_TIMEOUT_S)
    if observation.elapsed_s >= MAX_WATCH_S:
        return ""
    if observation.writes_problem:
        return "a leader that accepts writes"
    if observation.members_problem:
        return f"all members to be healthy ({observation.members_problem})"
    if observation.since_last_write_s >= client_timeout_s:
        return ""
    if not observation.is_steady or observation.elapsed_s < STEADY_S:
        return f"{STEADY_S:.0f} s of acknowledged writes"
    return (
        f"client routing ({observation.routing_problem})"
        if observation.routing_problem and observation.elapsed_s < client_timeout_s
        else ""
    )


def failures(results: Results) -> tuple[str, ...]:
    """Return the reasons why the drill has failed."""
    return tuple(_failures(results))


def _failures(results: Results) -> Iterator[str]:
    if results.client_error and results.new_leader is None:
        yield "no member accepts writes"
    elif results.client_error:
        after = "" if results.failover_s is None else f" after {_seconds(results.failover_s)}"
        yield f"{results.new_leader} accepted writes{after}, but the client could not write again ({results.client_error})"
    elif not _meets_rto(results):
        yield f"the outage of {_seconds(results.rto_s or 0)} exceeds the RTO of {results.rto_objective_s:g} s"
    if not _meets_rpo(results):
        lost = pluralise(results.lost, "acknowledged write") if results.lost else size_text(results.lost_bytes or 0)
        yield f"the loss of {lost} exceeds the RPO of {results.rpo_objective_s:g} s"
    if results.group_problem:
        yield f"the group has not recovered ({results.group_problem})"
    if results.routing_problem and results.new_leader is not None:
        yield results.routing_problem
    if results.visit is not None and results.visit.problem:
        yield f"in site {results.visit.site}, {results.visit.problem}"


def _meets_rto(results: Results) -> bool:
    return not results.client_error and results.rto_s is not None and results.rto_s <= results.rto_objective_s


def _meets_rpo(results: Results) -> bool:
    """Return whether the drill met the RPO objective.

    The test client writes only at intervals and can miss a loss. An objective of zero is therefore also missed if the group's history
    records lost bytes.
    """
    return (results.rpo_s or 0.0) <= results.rpo_objective_s and not (results.lost_bytes and results.rpo_objective_s == 0)


def report(results: Results) -> tuple[str, ...]:
    """Return the report lines, which show each measurement next to its objective."""
    history = "" if results.failover_s is None else f"; history: {_seconds(results.failover_s)}"
    outage = f"{'>' * bool(results.client_error)}{_seconds(results.rto_s or 0)}"
    lines = [_row("outage (RTO)", outage, results.rto_objective_s, f"client: {results.client}{history}", is_met=_meets_rto(results))]
    if results.rpo_s is not None:
        history = "" if results.lost_bytes is None else f"; history: {size_text(results.lost_bytes)}"
        detail = f"{results.lost} of {results.acknowledged} acknowledged writes lost{history}"
        lines.append(_row("data loss (RPO)", _seconds(results.rpo_s), results.rpo_objective_s, detail, is_met=_meets_rpo(results)))
    return (*outage_lines(results.visit), *lines, *(f"not tested: {note}" for note in results.notes))


def outage_lines(visit: Visit | None) -> tuple[str, ...]:
    """Return a line for each measured move of a site drill."""
    moves = {} if visit is None else {f"to {visit.site}": visit.outage_there_s, f"back to {visit.home_site}": visit.outage_back_s}
    return tuple(f"{name:<15} {_seconds(outage_s):>8}" for name, outage_s in moves.items() if outage_s is not None)


def _row(name: str, value: str, objective_s: float, detail: str, *, is_met: bool) -> str:
    return f"{name:<16}{value:>8}   objective {f'{objective_s:g} s':<7} {'met' if is_met else 'MISSED':<7}({detail})"


def _seconds(value_s: float) -> str:
    return f"{value_s:.2f} s" if value_s else "0 s"
