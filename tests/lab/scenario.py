"""Parses and validates a scenario file, with one message for each mistake.

The README describes the keys. The parser is the same strict one as for quorate.yaml: durations need units, duplicate keys are refused, and
an unknown key is reported with its line and the most similar known key.
"""

import math
from itertools import accumulate, combinations
from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field, JsonValue

from agent.configuration.parsing.document import Problem, UnreadableDocument, dotted_path, read_document
from agent.configuration.parsing.validation import Section as Place
from agent.configuration.parsing.validation import validate
from agent.configuration.section import Name
from agent.toolkit.units import format_duration, parse_duration_s
from tests.lab.coordinators import COORDINATORS, DEFAULT_COORDINATOR
from tests.lab.engines import ENGINES
from tests.lab.steps import (
    ROLES,
    SELECTORS,
    Disk,
    End,
    Fault,
    Role,
    Seconds,
    Selector,
    Step,
    StrictModel,
    names_of,
    validate_step,
    yaml_key,
)

GROUP = "main"
ROUTING_KEY = "follows_leader"
MAX_HOSTS = 9
TAIL_S = 10.0
"""How long a run continues after the last step, unless the file sets `until`."""
UNTIMED_TTL_S = 5.0
"""quorate's default TTL. On a busy machine an agent sometimes stalls for two seconds, and a shorter lease would correctly expire."""

PLANNED_STEPS = (None, Fault.CONFIG_CHANGE, Fault.QUORATE_DOWN, Fault.QUORATE_UP, Fault.HEAL)


class InvalidScenario(Exception):
    """The scenario file is invalid. `problems` has one line for each mistake."""

    def __init__(self, problems: tuple[str, ...]) -> None:
        super().__init__("\n".join(problems))
        self.problems = problems


class HostSpec(StrictModel):
    """One host."""

    witness: bool = False
    site: Name | None = None


class Link(StrictModel):
    """The link between two sites."""

    between: tuple[Name, Name]
    round_trip: Seconds


class OtherGroup(StrictModel):
    """A group beside `main`, with the same members and witnesses."""

    engine: Literal["postgres", "redis", "service"]
    group: dict[str, JsonValue] = Field(default_factory=dict)
    settings: dict[str, str | int] = Field(default_factory=dict)
    vips: dict[Name, str] = Field(default_factory=dict)
    """The VIP of each site. The client tries each in turn."""
    is_added_later: bool = False
    """Whether the scenario begins without it. A `before` script takes it out of quorate.yaml, and a step puts it back."""


class CoordinatorSpec(StrictModel):
    """The coordinator."""

    type: Literal["consul", "etcd"] | None = None
    """Set only if the scenario needs this type."""
    per_site: bool = False
    """Whether each of two sites has its own cluster, instead of one over all hosts."""
    settings: dict[str, dict[str, JsonValue]] = Field(default_factory=dict)
    """For each type, changes to the servers' configuration file. The value `default` removes a key."""


class Start(StrictModel):
    """The initial state."""

    leader: Name | None = None
    coordinator_leader: Name | None = None
    quorate: bool = True
    """If false, a `before` script starts the service, and a later step starts quorate while the client is already writing."""


class Routing(StrictModel):
    """Client routing (`follows_leader`), in the lab's short form."""

    vip: str | None = None
    cloud_delay: Seconds | None = None
    """Makes the VIP a floating address, whose assignment takes this long."""
    dns: Literal["bind", "powerdns"] | None = None
    dns_records: tuple[str, ...] = ()
    """Lines that the zone has before quorate starts."""
    consul_service: Name | None = None


class Workload(StrictModel):
    """The settings of the client's writer."""

    every: Seconds = 0.02
    through: Literal["vip", "name", "leader"] | None = None
    wait_for: int = 0


class Busy(StrictModel):
    """The busy profile: a large database with the server's default settings, a background load, and real disks that can stall."""

    scale: Annotated[int, Field(ge=1)] = 64
    """The scale factor of the pgbench tables. 64 is 1 GB."""
    clients: Annotated[int, Field(ge=1)] = 100
    transactions_per_s: Annotated[int, Field(ge=1)] = 100


class PhaseLimits(StrictModel):
    """Limits for one phase, in every group."""

    outage_s_max: float | None = None
    recovery_s_max: float | None = None
    acknowledged_lost_max: int | None = None


class Expect(StrictModel):
    """The conditions for a run to pass. A key that is omitted is not checked."""

    outage_s_max: float | None = None
    outage_s_min: float | None = None
    outage_over_coordinator_s_max: float | None = None
    acknowledged_lost_max: int | None = None
    writable_overlap_s_max: float | None = None
    writable_overlap_s_min: float | None = None
    overlap_after_heal_s_max: float | None = None
    writable_locally_s_max: float | None = None
    vip_overlap_s_max: float | None = None
    vip_lag_s_max: float | None = None
    dns_lag_s_max: float | None = None
    fenced_after_s_max: float | None = None
    new_primary_after_s_max: float | None = None
    leader_changes: int | None = None
    leader_changes_max: int | None = None
    crashes_min: int | None = None
    all_streaming: bool | None = None
    told_off_s_max: float | None = None
    drill_off_s_max: float | None = None
    coordinator_elections: int | None = None
    failsafe_periods: int | None = None
    notified_after_s_max: float | None = None
    pages: int | None = None
    phases: dict[str, PhaseLimits] = Field(default_factory=dict)
    critical_alerts: tuple[str, ...] | None = None
    """All critical alerts that Prometheus fires between the first step and the end."""

    @property
    def untimed(self) -> Expect:
        """A copy of these expectations without time limits. Required events must still happen, and limits of zero still apply."""
        limits = {name: value for name, value in self if name.endswith("_s_max") and value}
        no_durations = {"outage_s_max": None, "recovery_s_max": None}
        phases = {name: phase_limits.model_copy(update=no_durations) for name, phase_limits in self.phases.items()}
        return self.model_copy(update={**dict.fromkeys(limits, math.inf), "phases": phases})


class DowntimeDiffers(StrictModel):
    """Why the reported downtime cannot be that of this scenario's client. Each reason waives only its own part of the comparison."""

    longer: str = ""
    shorter: str = ""


class Script(StrictModel):
    """A script that runs on a host before its agent starts."""

    host: Selector
    shell: str


class Scenario(StrictModel):
    """The whole file."""

    about: str = ""
    engine: Name = "postgres"
    hosts: Annotated[dict[Name, HostSpec], Field(min_length=1, max_length=MAX_HOSTS)] = Field(
        default_factory=lambda: {name: HostSpec() for name in ("h1", "h2", "h3")}
    )
    links: tuple[Link, ...] = ()
    coordinator: CoordinatorSpec = CoordinatorSpec()
    start: Start = Start()
    group: dict[str, JsonValue] = Field(default_factory=dict)
    settings: dict[str, str | int] = Field(default_factory=dict)
    """The settings of each member's server. They override the lab's defaults."""
    database: Literal["used", "fresh"] = "used"
    """A used Postgres has what an application leaves behind (postgres_template.py). The last release and pgbench need a fresh one."""
    busy: Busy | None = None
    backups: bool = False
    """Whether the group has a pgBackRest repository that all hosts share. A script creates the stanza with `quorate backup setup`."""
    other_groups: dict[Name, OtherGroup] = Field(default_factory=dict)
    before: tuple[Script, ...] = ()
    workload: Workload = Workload()
    steps: tuple[Step, ...] = ()
    until: End | None = None
    expect: Expect = Expect()
    downtime_differs: DowntimeDiffers = DowntimeDiffers()
    may_page: str = ""
    """Why a scenario that injects no fault may page: its scripts break something, or the manual says that it needs an outage."""
    planned: bool = False
    """Whether it must page nobody although it injects a fault."""

    @property
    def is_planned_work(self) -> bool:
        return not self.may_page and (self.planned or all(step.fault in PLANNED_STEPS for step in self.steps))

    @property
    def members(self) -> tuple[str, ...]:
        return tuple(name for name, host in self.hosts.items() if not host.witness)

    @property
    def witnesses(self) -> tuple[str, ...]:
        return tuple(name for name, host in self.hosts.items() if host.witness)

    @property
    def sites(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(host.site for host in self.hosts.values() if host.site is not None))

    @property
    def default_coordinator(self) -> str:
        return self.coordinator.type or DEFAULT_COORDINATOR

    @property
    def enables_authentication(self) -> bool:
        """Whether its own scripts secure etcd, which the lab then leaves without users."""
        return any("auth enable" in (step.shell or "") for step in (*self.before, *self.steps))

    def runs_on(self, coordinator: str | None) -> bool:
        """Return whether the scenario can run on this entry of COORDINATORS. None stands for its default."""
        return coordinator is None or self.coordinator.type in {None, COORDINATORS[coordinator].name}

    def coordinator_cluster_of(self, name: str) -> tuple[str, ...]:
        """Return the hosts whose servers form a cluster with this host's."""
        return tuple(other for other, host in self.hosts.items() if not self.coordinator.per_site or host.site == self.hosts[name].site)

    @property
    def ordered_steps(self) -> tuple[Step, ...]:
        """The steps sorted by time. A step without `at` stays after the step that precedes it in the file."""
        times = accumulate(self.steps, lambda before, step: step.at if "at" in step.model_fields_set else before, initial=0.0)
        return tuple(step for _, step in sorted(zip(list(times)[1:], self.steps, strict=True), key=lambda pair: pair[0]))

    @property
    def untimed(self) -> Scenario:
        """A copy of this scenario for a busy machine: durations are not checked, and a short lease and the step times are scaled up."""
        lease = self.group.get("lease")
        lease = lease if isinstance(lease, dict) else {}
        try:
            times_s = {key: parse_duration_s(lease[key]) for key in ("ttl", "renew", "fence_budget") if key in lease}
            factor = max(1.0, UNTIMED_TTL_S / times_s["ttl"])
        except KeyError, ValueError, ZeroDivisionError:  # the default lease, or an invalid one that quorate will report
            return self.model_copy(update={"expect": self.expect.untimed})
        stretched = {key: format_duration(seconds * factor) for key, seconds in times_s.items()}
        steps = tuple(step.model_copy(update={"at": step.at * factor}) if step.at else step for step in self.steps)
        until = self.until * factor if isinstance(self.until, float) else self.until
        group = self.group | {"lease": lease | stretched}
        return self.model_copy(update={"expect": self.expect.untimed, "group": group, "steps": steps, "until": until})

    @property
    def small_disks(self) -> frozenset[Disk]:
        """The disks that some step fills. Outside the busy profile, they are small file systems on every host from the start."""
        return frozenset(step.of for step in self.steps if step.of is not None and self.busy is None)

    @property
    def has_clock_steps(self) -> bool:
        """Whether the agents run under libfaketime."""
        return any(step.fault is Fault.CLOCK_STEP for step in self.steps)

    @property
    def has_used_database(self) -> bool:
        return self.database == "used" and self.busy is None

    @property
    def has_hogs(self) -> bool:
        """Whether a step starts a hog or a storm, in which case each host needs its own CPU and memory cgroups."""
        return any(step.fault in {Fault.MEMORY_HOG, Fault.CPU_HOG, Fault.STORM} for step in self.steps)

    @property
    def through(self) -> Literal["vip", "name", "leader"]:
        """Whether the client connects through the "vip", the DNS "name" or directly to the "leader". The default is the VIP, if any."""
        return self.workload.through or ("vip" if self.routing.vip else "leader")

    @property
    def routing(self) -> Routing:
        """The group's client routing in the lab's shorthand. It is empty if the scenario uses quorate's own list syntax instead."""
        value = self.group.get(ROUTING_KEY, {"vip": self.group.get("vip")})
        return Routing.model_validate(value if isinstance(value, dict) else {})


def load(path: Path) -> Scenario:
    """Read a scenario file. Raise InvalidScenario with one line for each mistake."""
    try:
        text = path.read_text()
    except (OSError, UnicodeDecodeError) as error:
        raise InvalidScenario((f"{path}: cannot be read: {getattr(error, 'strerror', None) or 'it is not UTF-8 text'}",)) from None
    return parse(text, str(path))


def parse(text: str, source: str) -> Scenario:
    """Parse a scenario. `source` is the file name for error messages."""
    try:
        document = read_document(text, {})
    except UnreadableDocument as error:
        raise InvalidScenario((f"{source}:{error.line}: {error.sentence}",)) from None
    validation = validate(Scenario, document.values, Place(document.locations))
    problems: list[Problem] = [*document.problems, *validation.problems]
    if validation.model is not None and isinstance(short_form := validation.model.group.get(ROUTING_KEY), dict):
        problems += validate(Routing, short_form, Place(document.locations, ("group", ROUTING_KEY))).problems
    if validation.model is not None and not problems:
        problems = _validate(validation.model)
    if validation.model is None or problems:
        lines = tuple(f"{source}:{p.line or document.line(p.path)}: {dotted_path(p.path)}: {p.sentence}" for p in problems)
        raise InvalidScenario(lines or (f"{source}: holds no scenario",))
    return validation.model


def _validate(scenario: Scenario) -> list[Problem]:
    """Return the problems that involve more than one key."""
    problems: list[Problem] = []
    if not scenario.members:
        problems.append(Problem(("hosts",), "at least one host must run the service"))
    engines = ENGINES if scenario.busy is None else ("postgres", "redis")
    if scenario.engine not in engines:
        problems.append(Problem(("engine",), f"expected one of {', '.join(engines)}"))
    problems += [Problem(("hosts", name), "this name is reserved") for name in scenario.hosts if name in ROLES]
    if scenario.start.leader is not None and scenario.start.leader not in scenario.members:
        problems.append(Problem(("start", "leader"), f"expected a host that runs the service: {', '.join(scenario.members)}"))
    if scenario.start.coordinator_leader is not None and scenario.start.coordinator_leader not in scenario.hosts:
        problems.append(Problem(("start", "coordinator_leader"), f"expected a host: {', '.join(scenario.hosts)}"))
    types = sorted({coordinator.name for coordinator in COORDINATORS.values()})
    unknown_types = [name for name in scenario.coordinator.settings if name not in types]
    problems += [Problem(("coordinator", "settings", name), f"expected one of {', '.join(types)}") for name in unknown_types]
    problems += _validate_sites(scenario)
    problems += _validate_routing(scenario)
    if GROUP in scenario.other_groups:
        problems.append(Problem(("other_groups", GROUP), "expected another name"))
    phases = {step.phase for step in scenario.steps}
    problems += [Problem(("expect", "phases", name), "no step has this `phase`") for name in scenario.expect.phases if name not in phases]
    if scenario.workload.every <= 0:
        problems.append(Problem(("workload", "every"), "expected more than 0s"))
    for number, script in enumerate(scenario.before):
        problems += [Problem(("before", number, "host"), sentence) for sentence in _validate_selector(script.host, scenario)]
    for number, step in enumerate(scenario.steps):
        problems += [Problem(("steps", number, *path), sentence) for path, sentence in _validate_step(step, scenario)]
    if isinstance(scenario.until, float) and any(step.at >= scenario.until for step in scenario.steps):
        problems.append(Problem(("until",), "expected a time after the last step"))
    return problems


def _validate_sites(scenario: Scenario) -> list[Problem]:
    sites = scenario.sites
    problems = [Problem(("hosts", name), "expected a `site`") for name, host in scenario.hosts.items() if sites and host.site is None]
    pairs = sorted(combinations(sorted(sites), 2))
    if len(sites) == 1:
        problems.append(Problem(("hosts",), "expected at least two sites, or none"))
    elif sorted(tuple(sorted(link.between)) for link in scenario.links) != pairs:
        problems.append(
            Problem(("links",), f"expected one for each pair of sites: {', '.join(map(' and '.join, pairs)) or 'there is none'}")
        )
    if scenario.coordinator.per_site and len(pairs) != 1:
        problems.append(Problem(("coordinator", "per_site"), "needs exactly two sites"))
    for name, other in scenario.other_groups.items():
        if other.vips and other.vips.keys() != {scenario.hosts[member].site for member in scenario.members}:
            problems.append(Problem(("other_groups", name, "vips"), "expected one for each site that has a member"))
    return problems


def _validate_routing(scenario: Scenario) -> list[Problem]:
    """Return a problem for each setting that refers to a VIP or DNS record that the group does not have."""
    problems: list[Problem] = []
    routing = scenario.routing
    if "vip" in scenario.group and ROUTING_KEY in scenario.group:
        problems.append(Problem(("group", "vip"), f"expected it in `{ROUTING_KEY}`, which is given, too"))
    if routing.consul_service is not None and scenario.coordinator.type != "consul":
        problems.append(Problem(("group", ROUTING_KEY, "consul_service"), "expected `coordinator: {type: consul}`"))
    if scenario.workload.through == "vip" and not routing.vip:
        problems.append(Problem(("workload", "through"), "there is no vip in `group`"))
    if scenario.workload.through == "name" and not (routing.dns and scenario.engine == "postgres"):
        problems.append(Problem(("workload", "through"), "expected the engine postgres, and dns in `group`"))
    if scenario.expect.vip_overlap_s_max is not None and not routing.vip:
        problems.append(Problem(("expect", "vip_overlap_s_max"), "there is no vip in `group`"))
    if scenario.expect.vip_lag_s_max is not None and scenario.through != "vip":
        problems.append(Problem(("expect", "vip_lag_s_max"), "the client does not write through a vip"))
    if scenario.expect.dns_lag_s_max is not None and not (routing.dns or routing.consul_service):
        problems.append(Problem(("expect", "dns_lag_s_max"), f"there is no name in `group.{ROUTING_KEY}`"))
    return problems


def _validate_step(step: Step, scenario: Scenario) -> list[tuple[tuple[str, ...], str]]:
    problems = list(validate_step(step))
    if step.fault in {Fault.DNS_DOWN, Fault.DNS_UP} and not scenario.routing.dns:
        problems.append((("fault",), f"there is no dns in `group.{ROUTING_KEY}`"))
    if step.fault is Fault.STORM and scenario.engine not in ("postgres", "redis"):
        problems.append((("fault",), "expected the engine postgres or redis"))
    if step.fault is Fault.DISK_STALL and scenario.busy is None:
        problems.append((("fault",), "only the disks of a `busy` scenario can stall"))
    for key in ("site", "between"):
        problems += [((key,), f"{site}: no host is in this site") for site in names_of(getattr(step, key)) if site not in scenario.sites]
    for key in SELECTORS:
        problems += [((yaml_key(key),), sentence) for sentence in _validate_selector(getattr(step, key), scenario)]
    return problems


def _validate_selector(selector: Selector | None, scenario: Scenario) -> list[str]:
    valid_names = scenario.hosts.keys() | ROLES
    unknown = [name for name in names_of(selector) if name not in valid_names]
    problems = [f"{name}: no such host; expected one of {', '.join((*scenario.hosts, *sorted(ROLES)))}" for name in unknown]
    if Role.WITNESS in names_of(selector) and not scenario.witnesses:
        problems.append("witness: this scenario has none")
    return problems
