"""Formats a run's trace: its legend, its initial conditions, and each host's final state.

`EVENTS` explains every event name that the world logs.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum

from agent.coordination.values import VoteValue, decode
from agent.decision.lease import LeaseRecord, lease_key
from agent.toolkit.instant import Instant, has_passed, remaining_s
from tests.simulator.host import Host
from tests.simulator.invariants import DESCRIPTIONS
from tests.simulator.plan import GROUP, Plan, SessionEnd
from tests.simulator.scheduler import TraceLine
from tests.simulator.world import World


class Tone(Enum):
    """The emphasis of a trace line."""

    FAULT = "fault"
    GOOD = "good"
    BAD = "bad"
    PLAIN = "plain"


@dataclass(frozen=True, slots=True)
class EventType:
    """The meaning of an event name in the trace's third column."""

    meaning: str
    tone: Tone = Tone.PLAIN


EVENTS: Mapping[str, EventType] = {
    "FAULT": EventType("a fault is injected on the host for this long (tests/simulator/faults.py)", Tone.FAULT),
    "GATE": EventType("a directed schedule delays or drops this request to Consul, or its response", Tone.FAULT),
    "OPERATOR": EventType("an operator runs a command on this host, or finds its plan stale (tests/simulator/operator.py)", Tone.FAULT),
    "HEALED": EventType("all faults have ended; a primary must now come back", Tone.GOOD),
    "is": EventType("the agent's state changed (agent/decision/situation.py)"),
    "done": EventType("a command succeeded (renewals are omitted)", Tone.GOOD),
    "FAILED": EventType("a command failed", Tone.BAD),
    "lease.taken": EventType("a takeover was committed in Consul: this host holds the lease in a new epoch", Tone.GOOD),
    "service.promoted": EventType("the server became the primary or the active instance", Tone.GOOD),
    "service.down": EventType("the server's last process has exited", Tone.BAD),
    "agent.started": EventType("the agent started"),
    "agent.killed": EventType("the agent was killed; the server and the watchdog keep running", Tone.BAD),
    "host.shutdown": EventType("the host began an orderly shutdown, which ends when its agent has left the group"),
    "host.down": EventType("the host lost power", Tone.BAD),
    "host.up": EventType("the host booted, which resets its clocks, kernel and watchdog"),
    "disk.restored": EventType("the data directory was restored to an earlier state"),
    "consul.leader": EventType("this server became the Consul leader"),
    "vip.off": EventType("the VIP was removed from this host"),
    "BROKEN": EventType("an invariant was violated, which ends the run", Tone.BAD),
}
"""The meaning of each event, by the first word of a trace line's third column."""

COLUMNS = "seconds since the start, host (h: a member or witness, c: a Consul server, or all), event name and message"


def legend() -> Iterator[str]:
    """Yield the lines that explain how to read a trace."""
    yield f"Each line is an event: {COLUMNS}."
    width = max(map(len, EVENTS))
    yield from (f"  {name:<{width}}  {event_type.meaning}" for name, event_type in EVENTS.items())


def meaning_of(invariant: str) -> str:
    """Return the description of an invariant."""
    return DESCRIPTIONS.get(invariant, "no task of the agent ends with an unexpected exception")


def tone(line: TraceLine) -> Tone:
    """Return the style in which a trace line is highlighted, which depends on its event type."""
    event_type = EVENTS.get(line.event.split(" ", maxsplit=1)[0])
    return Tone.PLAIN if event_type is None else event_type.tone


def describe(plan: Plan) -> Iterator[str]:
    """Yield a readable description of a plan: the group, the world, and the faults in order."""
    spec = plan.spec
    witnesses = f", witness {', '.join(spec.witnesses)}" if spec.witnesses else ""
    failsafe = "failsafe" if spec.failsafe else "no failsafe"
    engine = "" if spec.engine == "postgres" else f"{spec.engine}, "
    yield (
        f"seed {plan.seed}: {engine}members {', '.join(spec.members)}{witnesses}; {spec.durability.value}, "
        f"ttl {spec.terms.ttl_s:g} s, fence_budget {spec.terms.fence_budget_s:g} s, on_crash {spec.on_crash.value}, {failsafe}"
    )
    yield f"world: {', '.join(_describe_world(plan))}"
    yield f"faults: {len(plan.faults) or 'none'}"
    yield from (f"  {fault}" for fault in plan.faults)


def _describe_world(plan: Plan) -> Iterator[str]:
    yield "Consul on separate hosts" if plan.consul_apart else "Consul on the same hosts"
    if plan.session_end is not SessionEnd.EXPIRY:
        yield "sessions never expire" if plan.session_end is SessionEnd.NOTHING else "a session ends when its node opens another"
    if plan.bumps_revision:
        yield "a restore bumps the revision"
    if plan.spec.sites is not None:
        yield "sites " + " and ".join(
            f"{site} ({' '.join(plan.spec.sites.nodes_in(site))})" for site in sorted({*plan.spec.sites.of.values()})
        )
        yield "one Consul in each" if len(plan.clusters) > 1 else f"sync_standby {plan.spec.sites.sync_standby.value}"
    yield "with the kernel fence" if plan.has_kernel_layer else "without the kernel fence"
    yield "with a VIP" if plan.has_vip else "without a VIP"
    conditions = plan.weather
    yield f"messages: {conditions.loss:.0%} lost, {conditions.copies:.0%} twice, {conditions.slow:.0%} slow"
    if plan.runs_before:
        yield f"{plan.runs_before} is the primary before any agent starts"
    if plan.spec.engine == "redis":
        saves = "nothing" if plan.saves_every_s is None else f"every {plan.saves_every_s:g} s"
        yield f"Redis saves {'each write' if plan.appends else saves}"
    if plan.spec.engine == "service":
        yield "the service runs everywhere" if plan.runs_everywhere else "the service runs on the leader"
    if plan.slow_fences:
        yield "slow fences"
    if plan.slow_promotions:
        yield "slow promotions"
    if plan.action_failures:
        yield f"{plan.action_failures:.0%} of the actions fail"
    max_drift = max(abs(rate - 1) for rates in plan.rates.values() for rate in rates)
    yield f"clock drift up to {max_drift:.2%}" if max_drift else "no clock drift"


# ------------------------------------------------------------------ the final state


def describe_final_state(world: World) -> Iterator[str]:
    """Yield the final state: the lease and the votes in Consul, and then one line for each host."""
    yield from _describe_lease(world)
    yield from (f"{host.name}: {'; '.join(_describe_host(world, host))}" for host in world.members)
    yield from (f"{host.name}: {'; '.join(_describe_agent(world, host))}" for host in world.voters if host not in world.members)


def _describe_lease(world: World) -> Iterator[str]:
    snapshot = world.consul.store.snapshot()
    record = world.lease()
    leader = f"led by {world.consul.leader}" if world.consul.leader is not None else "without a leader"
    if record is None:
        yield f"Consul ({leader}): {'an unreadable lease' if lease_key(GROUP) in snapshot.entries else 'no lease'}"
        return
    yield (
        f"Consul ({leader}): epoch {record.epoch}, sequence {record.sequence}, "
        f"{record.state.value} by {record.holder}{_pause_suffix(record)}"
    )
    votes = []
    for voter in record.voters:
        entry = snapshot.entries.get(f"{GROUP}/votes/{voter}")
        vote = None if entry is None else decode(VoteValue, entry.value)
        if vote is not None:
            votes.append(f"{voter} {'down' if vote.down else 'up'} in epoch {vote.epoch}")
    yield f"votes ({record.votes_needed} needed): {', '.join(votes) or 'none'}"


def _pause_suffix(record: LeaseRecord) -> str:
    return ", paused" if record.paused else ""


def _describe_host(world: World, host: Host) -> Iterator[str]:
    if not host.is_up:
        yield "off"
        return
    if host.is_frozen:
        yield "frozen"
    database = host.database
    frozen = " SUSPENDED" if database.is_suspended else " FROZEN" if database.is_frozen else ""
    yield f"service {database.state.value}{frozen}{database.describe()}"
    if host.serves_clients:
        yield "SERVES CLIENTS"
    yield from _describe_agent(world, host)
    yield from _describe_fences(host)


def _describe_agent(world: World, host: Host) -> Iterator[str]:
    agent = host.agent
    if agent is None:
        yield "no agent"
        return
    yield f"agent {'frozen' if agent.is_frozen else 'runs'}, {world.situation_of(host.name) or 'not decided yet'}"
    held_lease = agent.runtime_state.held_lease
    deadline = agent.tools.effective_deadline
    if held_lease is not None:
        yield f"holds epoch {held_lease.epoch}, {_describe_deadline(deadline, host)}"


def _describe_deadline(deadline: Instant | None, host: Host) -> str:
    if deadline is None:
        return "without a deadline"
    if has_passed(deadline, host.now()):
        return "its deadline has passed"
    return f"{remaining_s(deadline, host.now()):.2f} s left"


def _describe_fences(host: Host) -> Iterator[str]:
    watchdog = host.watchdog
    state = watchdog.state
    if not watchdog.is_alive or watchdog.is_frozen:
        yield f"watchdog {'frozen' if watchdog.is_alive else 'dead'}"
    elif state is None or state.deadline is None:
        yield "watchdog not armed"
    else:
        yield (
            f"watchdog armed for epoch {state.deadline.epoch}, "
            f"{_describe_deadline(Instant(*state.deadline.at), host)}{' PAUSED' * state.paused}"
        )
    if host.scheduler.plan.has_kernel_layer:
        yield f"port {host.port.read().state.value}"
    if host.vip.is_assigned:
        yield "has the VIP"
