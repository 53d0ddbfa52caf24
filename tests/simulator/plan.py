"""The plan that a run derives from its seed: the group, the hosts, the network conditions, and the timed faults.

This is swarm testing: each run uses only some kinds of fault and its own mix of settings, so that one kind cannot always mask another. The
faults are listed before the run starts, so that the list can be shrunk after a failure.
"""

from dataclasses import dataclass, field, replace
from enum import StrEnum
from random import Random

from agent.decision.group import Candidacy, Durability, FenceLayer, GroupSpec, OnCrash
from agent.decision.lease import RATE_ERROR, Terms
from agent.decision.replication.recent_history import MAX_BRANCHES

GROUP = "pg-main"
STEP_S = 0.1
"""The interval between two client writes, and between two steps of replication."""
WARM_UP_S = 4.0
"""The time that the group gets to start before the first fault."""
FAULT_PHASE_S = 60.0
HOST_NAMES = ("h1", "h2", "h3")
CONSUL_NAMES = ("c1", "c2", "c3")


class CoordinatorName(StrEnum):
    """The coordinators whose sessions and restores can be simulated."""

    CONSUL = "consul"
    ETCD = "etcd"


class SessionEnd(StrEnum):
    """What ends a session that its owner has not closed."""

    EXPIRY = "expiry"
    SUCCESSOR = "successor"
    """The next session of the same node."""
    NOTHING = "nothing"


@dataclass(slots=True)
class NetworkConditions:
    """The probabilities of message delay, loss and duplication."""

    loss: float = 0.0
    copies: float = 0.0
    slow: float = 0.02


@dataclass(frozen=True, slots=True)
class FaultEvent:
    """One timed fault. The target is `leader`, `other` or a host name. `pick`, in [0, 1), decides any remaining choice."""

    at_s: float
    kind: str
    target: str
    length_s: float
    pick: float

    def __str__(self) -> str:
        return f"{self.at_s:6.2f} {self.kind} of {self.target} for {self.length_s:.2f} s"


@dataclass(frozen=True, slots=True)
class Plan:
    """The complete input of a run. `rates` holds the rates of each host's two clocks."""

    seed: int
    spec: GroupSpec
    rates: dict[str, tuple[float, float]]
    weather: NetworkConditions
    faults: tuple[FaultEvent, ...] = ()
    consul_apart: bool = False
    """Whether the Consul servers run on their own hosts, so that reaching Consul is independent of reaching the other nodes."""
    has_kernel_layer: bool = True
    has_vip: bool = True
    slow_fences: bool = False
    slow_promotions: bool = False
    action_failures: float = 0.0
    stream_share: float = 0.7
    """The probability that a streaming standby catches up completely in one step."""
    faults_s: float = FAULT_PHASE_S
    kinds: tuple[str, ...] = field(default=())
    saves_every_s: float | None = None
    """For Redis, the interval between saves to disk. With None it never saves, and a restart loses everything."""
    runs_before: str | None = None
    """The member whose Postgres is already the primary, with the others as its standbys, before any agent starts."""
    appends: bool = False
    """For Redis, whether it has an append-only file, in addition to any periodic saves."""
    runs_everywhere: bool = False
    """For a service, whether it runs on all members, so that only the VIP shows the leader."""
    site_of: dict[str, str] = field(default_factory=dict)
    """The site of each host, if there are sites."""
    clusters: tuple[tuple[str, ...], ...] = ()
    """With sites, the servers of each Consul cluster. The first one has the lease at the start."""
    session_end: SessionEnd = SessionEnd.EXPIRY
    bumps_revision: bool = False
    """Whether the coordinator's index continues above all earlier ones after a restore, instead of going back."""
    published_branches: int = MAX_BRANCHES
    """How many timelines of a member's history its heartbeat carries."""
    idle_periods: tuple[tuple[float, float], ...] = ()
    """The start and end of each period in which the clients write nothing."""
    commits_locally: bool = False
    """Whether Postgres has synchronous_commit = local, so that its commits wait for no standby even in `sync`."""
    cannot_hold: tuple[str, ...] = ()
    """The hosts that cannot hold the replies of Redis."""

    @property
    def protects_commits(self) -> bool:
        """Whether no automatic failover may lose an acknowledged write, even if all servers restart."""
        return self.spec.durability is Durability.SYNC and not self.commits_locally and self.spec.engine != "redis"

    @property
    def holds_lost_writes(self) -> bool:
        """Whether a member must keep the acknowledged writes that an automatic failover has lost."""
        return self.spec.engine == "postgres" and self.spec.holds_lost_writes

    @property
    def has_slow_shutdowns(self) -> bool:
        """Whether a planned stop of Postgres takes long enough for the standbys to see each of its phases."""
        return self.spec.engine == "postgres" and self.seed % 2 == 1

    @property
    def hosts(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys((*HOST_NAMES, *self.spec.nodes, *(server for servers in self.consul_clusters for server in servers))))

    @property
    def consul_clusters(self) -> tuple[tuple[str, ...], ...]:
        return self.clusters or (CONSUL_NAMES if self.consul_apart else HOST_NAMES,)


RARE_KINDS = ("restore_snapshot", "delete_key")
RARE_SHARE = 0.15
"""Faults that often need an operator are drawn in few runs, so that most runs have to heal by themselves."""
STRICT_SHARE = 0.3
ETCD_SHARE = 0.3
IDLE_SHARE = 0.3
LOCAL_COMMITS_SHARE = 0.1
REJOIN_SHARE = 0.3
PUBLISHED_BRANCHES_CHOICES = (1, 2, MAX_BRANCHES, MAX_BRANCHES)
MAX_LAG_CHOICES = (10, 10, 40, 10**9)
"""In writes. Ten are written each second."""
TIMEOUT_CHOICES = (
    *((Terms(5.0, 0.5), 1.0),) * 6,
    (Terms(8.0, 0.8), 2.0),
    (Terms(8.0, 0.8), 2.0),
    (Terms(3.0, 0.3), 0.6),
    (Terms(2.0, 0.3), 0.4),
)
"""The timeouts and renewal periods to draw from. The default is the most frequent, because shorter ones make a run slower."""


def base_spec() -> GroupSpec:
    """Return a group of three members in `sync` mode, with the default configuration."""
    return GroupSpec(
        name=GROUP,
        engine="postgres",
        members={"h1": Candidacy(100), "h2": Candidacy(90), "h3": Candidacy(80)},
        witnesses=(),
        terms=Terms(5.0, 0.5),
        renew_s=1.0,
        patience_s=8.0,
        durability=Durability.SYNC,
        max_lag_bytes=10**9,
        on_crash=OnCrash.FAILOVER,
        restart_timeout_s=8.0,
        sync_timeout_s=3.0,
        cooldown_s=60.0,
        required_fences=frozenset({FenceLayer.SEAL, FenceLayer.WATCHDOG}),
        failsafe=True,
        holds_lost_writes=True,
    )


def draw_spec(rng: Random) -> GroupSpec:
    terms, renew_s = rng.choice(TIMEOUT_CHOICES)
    with_witness = rng.random() < 0.25
    base = base_spec()
    names = HOST_NAMES[:2] if with_witness else HOST_NAMES
    return replace(
        base,
        members={name: base.members[name] for name in names},
        witnesses=HOST_NAMES[2:] if with_witness else (),
        terms=terms,
        renew_s=renew_s,
        patience_s=rng.choice((terms.ttl_s, 2 * terms.ttl_s)),
        durability=Durability.SYNC if rng.random() < 0.75 else Durability.ASYNC,
        on_crash=OnCrash.FAILOVER if rng.random() < 0.7 else OnCrash.RESTART,
        sync_timeout_s=rng.choice((1.5, 3.0)),
        failsafe=rng.random() < 0.85,
    )


def _with_loss_limits(spec: GroupSpec, seed: int) -> GroupSpec:
    rng = Random(f"limits {seed}")  # noqa: S311 - a simulation is seeded, not secret
    is_strict = rng.random() < STRICT_SHARE and spec.durability is Durability.SYNC
    return replace(spec, is_strict=is_strict, max_lag_bytes=rng.choice(MAX_LAG_CHOICES))


def with_short_histories(plan: Plan) -> Plan:
    """Return a plan whose heartbeats may omit all but the last timelines of Postgres, as they do after many promotions."""
    rng = Random(f"histories {plan.seed}")  # noqa: S311 - a simulation is seeded, not secret
    return replace(plan, published_branches=rng.choice(PUBLISHED_BRANCHES_CHOICES)) if plan.spec.engine == "postgres" else plan


def with_lost_writes(plan: Plan) -> Plan:
    """Return a plan whose Postgres may commit locally in `sync`, and whose group may have `on_diverged: rejoin`."""
    rng = Random(f"lost writes {plan.seed}")  # noqa: S311 - a simulation is seeded, not secret
    commits_locally = plan.protects_commits and rng.random() < LOCAL_COMMITS_SHARE
    spec = replace(plan.spec, holds_lost_writes=rng.random() >= REJOIN_SHARE)
    return replace(plan, spec=spec, commits_locally=commits_locally) if plan.spec.engine == "postgres" else plan


def with_idle_periods(plan: Plan) -> Plan:
    """Return a plan whose clients may stop writing for a while. That matters only where a loss is limited in time."""
    rng = Random(f"idle {plan.seed}")  # noqa: S311 - a simulation is seeded, not secret
    if plan.protects_commits or rng.random() >= IDLE_SHARE:
        return plan
    starts_s = sorted(rng.uniform(WARM_UP_S, plan.faults_s) for _ in range(2))
    return replace(plan, idle_periods=tuple((start_s, start_s + rng.uniform(5.0, 30.0)) for start_s in starts_s))


def with_coordinator(plan: Plan, coordinator: CoordinatorName | None) -> Plan:
    """Return the plan with the sessions and restores of this coordinator. With None, the seed chooses one."""
    rng = Random(f"coordinator {plan.seed}")  # noqa: S311 - a simulation is seeded, not secret
    drawn = CoordinatorName.ETCD if rng.random() < ETCD_SHARE else CoordinatorName.CONSUL
    if (coordinator or drawn) is CoordinatorName.CONSUL:
        return plan
    return replace(plan, session_end=rng.choice((SessionEnd.SUCCESSOR, SessionEnd.NOTHING)), bumps_revision=rng.random() < 0.5)


def draw_network_conditions(rng: Random) -> NetworkConditions:
    if rng.random() < 0.4:
        return NetworkConditions(loss=0.0, copies=0.0, slow=0.01)
    return NetworkConditions(loss=rng.choice((0.0, 0.01, 0.05)), copies=rng.choice((0.0, 0.02, 0.1)), slow=rng.choice((0.02, 0.1, 0.3)))


def draw_faults(rng: Random, kinds: tuple[str, ...], lengths_s: tuple[float, float], faults_s: float) -> tuple[FaultEvent, ...]:
    """Draw faults at random intervals of a few seconds. The leader is the most frequent target."""
    events: list[FaultEvent] = []
    mean_interval_s = rng.choice((1.5, 3.0, 6.0))
    at_s = WARM_UP_S + rng.uniform(0.0, 2.0)
    while at_s < WARM_UP_S + faults_s:
        target = rng.choice(("leader", "leader", "other", "other", *HOST_NAMES))
        events.append(FaultEvent(at_s, rng.choice(kinds), target, rng.uniform(*lengths_s), rng.random()))
        at_s += rng.expovariate(1 / mean_interval_s)
    return tuple(events)


def draw(seed: int, kinds: tuple[str, ...], drift: float = RATE_ERROR) -> Plan:
    """Generate the random simulation plan for a seed: the group, the network conditions, and faults of the given `kinds`.

    `drift` is the largest error of a clock's rate; more than RATE_ERROR is not supported.
    """
    rng = Random(seed)  # noqa: S311 - a simulation is seeded, not secret
    available_kinds = [kind for kind in kinds if kind not in RARE_KINDS or rng.random() < RARE_SHARE]
    used_kinds = tuple(sorted(rng.sample(available_kinds, rng.randint(2, max(2, len(available_kinds) * 2 // 3)))))
    spec = _with_loss_limits(draw_spec(rng), seed)
    has_extreme_drift = rng.random() < 0.5
    rates = {
        name: (1 + (rng.choice((-drift, drift)) if has_extreme_drift else rng.uniform(-drift, drift)), 1 + rng.uniform(-drift, drift))
        for name in (*HOST_NAMES, *CONSUL_NAMES)
    }
    longest_s = rng.choice((3.0, 3 * spec.terms.ttl_s, 20.0))
    return Plan(
        seed=seed,
        spec=spec,
        rates=rates,
        weather=draw_network_conditions(rng),
        faults=draw_faults(rng, used_kinds, (0.3, longest_s), FAULT_PHASE_S),
        consul_apart=rng.random() < 0.5,
        has_kernel_layer=rng.random() < 0.6,
        has_vip=rng.random() < 0.5,
        slow_fences=rng.random() < 0.3,
        slow_promotions=rng.random() < 0.2,
        action_failures=rng.choice((0.0, 0.0, 0.1, 0.4)),
        stream_share=rng.choice((0.9, 0.7, 0.3)),
        kinds=used_kinds,
        runs_before=rng.choice(tuple(spec.members)) if rng.random() < 0.25 else None,
    )
