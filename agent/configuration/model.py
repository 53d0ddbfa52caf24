"""The configuration model: every key with its type, default and description. The JSON Schema is generated from it.

References between parts of the file (does this node or check exist?) are validated in `references.py`. `loader.py` reads the file and adds
line numbers to errors. This module never reads a file, a clock or the environment. Secrets are `SecretStr`, and sections that hold another
model's keys show only their names, so no secret appears in a repr, a log or `config show`.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import (
    AfterValidator,
    BeforeValidator,
    ConfigDict,
    Field,
    PrivateAttr,
    WithJsonSchema,
)

from actions.loading import Package
from actions.vip.options import Vip
from agent.configuration.address import host_and_port, web_url
from agent.configuration.parsing.document import Tree
from agent.configuration.routing_kinds import Dns, with_kinds
from agent.configuration.section import Name, Section
from agent.configuration.sections.backups import Backups
from agent.configuration.sections.client import Client
from agent.configuration.sections.coordination import Coordination
from agent.configuration.sections.drills import Drills, Objectives
from agent.configuration.sections.gates import Gate, Ha
from agent.configuration.sections.maintenance import MaintenanceWindow
from agent.configuration.sections.notifications import Channel
from agent.configuration.sections.objective import OBJECTIVE_SCHEMA
from agent.configuration.sections.preconditions import Preconditions
from agent.configuration.sections.remediations import Alerts, Remediation
from agent.configuration.sections.traffic import Split
from agent.decision.group import Candidacy, Durability, FenceLayer, OnCrash, SyncStandby, rules_out_sync
from agent.decision.severity import Severity
from agent.toolkit.option_types import AbsolutePath, Duration, DurationOrNever, Size
from agent.toolkit.security.masking import MASK
from agent.toolkit.security.tls_options import TlsOptions
from checks.base import CheckOptions, Level
from checks.network import parse_host, validated_by


def _lower(value: object) -> object:
    return value.lower() if isinstance(value, str) else value


EngineName = Literal["postgres", "redis", "service", "sentinel"]
"""A type of service that quorate fails over, or whose own failover it follows. instances.py has the model of each."""
EXTERNAL_FAILOVER_ENGINES: frozenset[EngineName] = frozenset({"sentinel"})
"""Engines whose failover another system manages. quorate neither elects nor fences in such a group."""
Host = Annotated[str, AfterValidator(parse_host), Field(max_length=253)]
"""A host name or IP address, without a port."""
HostPort = Annotated[str, validated_by(host_and_port)]
WebUrl = Annotated[str, Field(max_length=2048), AfterValidator(web_url)]
Text = Annotated[str, Field(min_length=1, max_length=4096)]


class OpenSection(Section):
    """A section that also holds keys which another model validates. They may be secrets, so the repr shows only their names."""

    model_config = ConfigDict(extra="allow", frozen=True, defer_build=True)

    @property
    def extra_values(self) -> dict[str, Tree]:
        """The keys and values that this model does not declare. They are validated later, by a different model."""
        return dict(self.model_extra or {})

    def __repr_args__(self) -> Iterator[tuple[str | None, Any]]:
        yield from ((name, getattr(self, name)) for name in type(self).model_fields)
        yield from ((name, MASK) for name in self.extra_values)


class ApiTls(Section):
    """TLS settings of the agent's HTTP API."""

    cert: AbsolutePath
    """Server certificate and chain, in PEM format."""
    key: AbsolutePath
    """Private key, in PEM format."""
    client_ca: AbsolutePath | None = None
    """Require client certificates signed by this CA."""


class Api(Section):
    """The agent's HTTP API. Its addresses are set under `nodes`."""

    tls: ApiTls | None = None
    """TLS settings. Default: plain HTTP."""
    tokens_file: AbsolutePath | None = None
    """File of API tokens and their roles. Required for write requests and for reads from other hosts."""
    peer_key_file: AbsolutePath | None = None
    """File with the shared secret with which agents authenticate each other."""
    private: bool = False
    """Also require a token for /livez, /readyz, /groups and /metrics."""


class WatchdogDevice(Section):
    """Watchdog device that resets the host unless quorate's watchdog feeds it. Requires access to the device, and one node per host."""

    device: AbsolutePath = Path("/dev/watchdog")
    """Path of the device."""
    timeout: Duration = 3.0
    """Time without a keepalive until the host is reset. Whole seconds, at most ttl + fence_budget - renew of the node's groups."""


class Node(Section):
    """One agent and its addresses."""

    address: Host = "127.0.0.1"
    """Address at which other nodes reach this node's services."""
    api: HostPort = "127.0.0.1:8480"
    """HOST:PORT of this agent's API. The agent listens on it unless `listen` is set."""
    listen: HostPort | None = None
    """HOST:PORT to listen on, if it differs from `api` (for example in a container)."""
    web_url: WebUrl | None = None
    """URL at which people reach this node's web UI, for links. Default: the address in `api`, or no link in a container."""
    site: Text | None = None
    """Region or data centre of the node. It affects only the groups that have `sites`."""
    watchdog: WatchdogDevice | None = None
    """Watchdog device that can reset the host. Default: none."""

    @property
    def listen_address(self) -> str:
        return self.listen or self.api


class Defaults(Section):
    """Default settings for all checks."""

    every: Duration = 5.0
    """Interval between runs."""
    timeout: Duration = 2.0
    """Timeout of one run."""
    rise: Annotated[int, Field(ge=1, le=100)] = 2
    """Consecutive successful runs before the check is healthy again."""
    fall: Annotated[int, Field(ge=1, le=100)] = 3
    """Consecutive failed runs before the check is unhealthy."""


class CheckEntry(OpenSection):
    """One health check. Options specific to its `type` are set next to these keys."""

    type: Annotated[Name, BeforeValidator(_lower)]
    """Check type: built in, or the name of a plugin."""
    level: Level = Field(default_factory=lambda: Level.LIVENESS)  # a factory keeps this placeholder out of the schema
    """Depth of the check: liveness, readiness or deep. The default depends on the type (docs/checks.md)."""
    on: tuple[Name, ...] | None = None
    """Nodes that run the check. Default: all nodes."""
    every: Duration | None = None
    """Interval between runs. Default: `defaults.every`."""
    timeout: Duration | None = None
    """Timeout of one run. Default: `defaults.timeout`."""
    rise: Annotated[int, Field(ge=1, le=100)] | None = None
    """Consecutive successful runs before the check is healthy again. Default: `defaults.rise`."""
    fall: Annotated[int, Field(ge=1, le=100)] | None = None
    """Consecutive failed runs before the check is unhealthy. Default: `defaults.fall`."""
    requires: tuple[Name, ...] = ()
    """Checks that this one depends on. While one of them is unhealthy, this check is unknown."""
    # The next three are validated with the type's options, because a plugin may have an option of that name from before the key existed.
    severity: Annotated[Any, WithJsonSchema({"type": "string", "enum": [severity.value for severity in Severity]})] = (
        Severity.CRITICAL.value
    )
    """Severity of its alerts and notifications: critical, warning or info. A degraded or unknown check is at most a warning."""
    labels: Annotated[Any, WithJsonSchema({"type": "object", "additionalProperties": {"type": ["string", "integer", "boolean"]}})] = Field(
        default={}
    )
    """Labels for the check's metrics, alerts and notifications, such as {team: shop}."""
    objective: Annotated[Any, OBJECTIVE_SCHEMA] = None
    """Objective for its availability, such as 99.9%. `quorate uptime` shows the error budget. Default: none."""
    _options: CheckOptions | None = PrivateAttr(None)

    @property
    def options(self) -> CheckOptions | None:
        """The validated type-specific options. They are cached so that thousands of checks are not validated again at each use."""
        return self._options

    def cache_options(self, options: CheckOptions) -> None:
        self._options = options


class Lease(Section):
    """Timing of a group's lease."""

    ttl: Duration = 5.0
    """How long the lease is valid after each renewal."""
    renew: Duration = 1.0
    """Interval between renewals."""
    fence_budget: Duration = 0.5
    """Time allowed for fencing."""
    failsafe: bool = True
    """Keep the lease with direct acknowledgements from the voters while the coordinator is unavailable. Requires api.peer_key_file."""


class Quorum(Section):
    """Forced takeover, in which a quorum of voters replaces a leader that still renews its lease."""

    patience: Duration = 10.0
    """How long a quorum must see the service as down before it replaces a leader that still renews its lease."""
    forced_takeovers: Annotated[int, Field(ge=1, le=16)] = 3
    """Maximum number of forced takeovers per hour. After that, none happens until an operator resumes the group."""


class DockerFence(TlsOptions):
    """Fence the old primary by killing its container."""

    engine: Text = "unix:///var/run/docker.sock"
    """The old primary's Docker Engine: unix:///path, tcp://{address}:PORT or context://{node}. Any TLS key enables TLS."""
    containers: dict[Name, Text]
    """Container name of each member."""


class HttpFence(TlsOptions):
    """Fence the old primary with an HTTP request. A 2xx status confirms that it is fenced."""

    url: Text
    """Request URL. It and the body can contain {node}, {address} and {epoch}."""
    method: Literal["POST", "PUT", "PATCH", "DELETE"] = "POST"
    """HTTP method."""
    body: Annotated[str, Field(max_length=4096)] = ""
    """Request body."""
    headers_file: AbsolutePath | None = None
    """File of `Name: value` lines with secret headers. Read for each request."""


class RemoteFence(Section):
    """Fences, from another host, an old primary that still accepts writes after its lease expired. Set exactly one method."""

    docker: DockerFence | None = None
    """Kill the container."""
    exec: tuple[Text, ...] | None = None
    """Run a program: absolute path and arguments, which can contain {node}, {address} and {epoch}. No shell is used."""
    http: HttpFence | None = None
    """Send an HTTP request."""
    timeout: Duration = 10.0
    """An attempt that takes longer is aborted and retried."""


class Member(OpenSection):
    """A node that runs the service. Any key of the engine section can be overridden here."""

    priority: Annotated[int, Field(ge=0, le=1000)] = 100
    """Preference among otherwise equal failover candidates. A member with priority 0 is never promoted."""
    nofailover: bool = False
    """Never promote this member."""
    nosync: bool = False
    """Never make this member the synchronous standby. If `durability` is sync, it is therefore never a failover candidate."""
    noloadbalance: bool = False
    """Send no readers to this member: the `replica` and `sync` endpoints of its agent return 503."""

    @property
    def candidacy(self) -> Candidacy:
        return Candidacy(self.priority, self.nofailover, self.nosync, self.noloadbalance)


class EngineSection(OpenSection):
    """Engine settings for the whole group. Each member can override them or add missing ones."""


class Hook(Section):
    """Commands that run when a node gains or loses the lease, or its service fails. Each is an argument list; no shell is used."""

    on_elected: tuple[Text, ...] = ()
    """Runs on the new leader once its service accepts writes and all client routing points to it."""
    on_defeated: tuple[Text, ...] = ()
    """Runs on the former leader once it has lost the lease and no client routing points to it."""
    on_error: tuple[Text, ...] = ()
    """Runs on the leader when its service crashes, fails to start or is unhealthy, whether or not a failover follows."""
    timeout: Duration = 10.0
    """A command that takes longer is killed, with its child processes."""


@with_kinds(Package.PROXIES)
class FollowsLeaderEntry(Section):
    """One client routing target or hook that follows the leader. Set exactly one of these keys."""

    vip: Vip | None = None
    """A virtual IP address."""
    hook: Hook | None = None
    """Custom commands."""
    dns: Dns | None = None
    """A DNS name."""


class GroupSites(Section):
    """Makes a group aware of the `site` of its nodes. An empty section selects the defaults."""

    first: Text | None = None
    """If each site has its own coordinator: the site in which the group is bootstrapped. It has no effect after the group has moved."""
    sync_standby: SyncStandby = SyncStandby.OTHER_SITE
    """With one coordinator: the preferred site of the synchronous standby. same_site is faster, but can lose commits with a site."""
    failover_delay: Duration = 60.0
    """With one coordinator: how long the members of other sites wait for the leader's site while that is unreachable."""
    independent: bool = False
    """The group may lead in another site than the other groups, without that being reported."""


def _or_defaults(sites: GroupSites | None) -> GroupSites:
    """Return the default settings if `sites:` is written without a value.

    If the key is absent, the field remains None, because pydantic does not run validators on defaults.
    """
    return sites or GroupSites()


SYNC_TIMEOUT_S = 3.0


def _default_durability(keys: dict[str, Any]) -> Durability:
    candidacies = [member.candidacy for member in keys.get("members", {}).values()]
    if keys.get("engine") == "redis":
        has_two_coordinators = keys.get("sites") is not None and keys["sites"].first is not None
        is_possible = sum(candidacy.may_be_synchronous for candidacy in candidacies) > 1 and not has_two_coordinators
    else:
        is_possible = keys.get("engine") == "postgres" and not rules_out_sync(candidacies)
    return Durability.SYNC if is_possible else Durability.ASYNC


class Group(Section):
    """A failover group: the members that run one service, with one lease and one leader."""

    engine: EngineName
    """Type of service. Its settings are in the section of the same name."""
    members: Annotated[dict[Name, Member], Field(min_length=1)]
    """Nodes that run the service."""
    witnesses: tuple[Name, ...] = ()
    """Nodes that monitor the service and vote, but do not run it."""
    lease: Lease = Lease()
    """Timing of the lease."""
    fence: Literal["auto"] | tuple[FenceLayer, ...] = "auto"
    """Required fencing layers. auto: all that the host supports, at least seal and watchdog. An empty list DISABLES fencing."""
    quorum: Quorum = Quorum()
    """Forced takeover of a leader that still renews its lease."""
    sites: Annotated[GroupSites | None, AfterValidator(_or_defaults)] = None
    """Settings for a group that spans sites. Default: the sites of its nodes are ignored."""
    durability: Durability = Field(default_factory=_default_durability)
    """sync, the default except for a cache: a write is acknowledged once a standby has it. async: a failover can lose writes."""
    max_lag: Size = 1 << 20
    """Maximum replication lag of a failover candidate, if commits do not wait for it."""
    on_crash: OnCrash = OnCrash.FAILOVER
    """Action of the leader when its service crashes while the agent keeps running."""
    restart_timeout: Duration = 10.0
    """If `on_crash` is restart: time allowed for the restart before the leader releases the lease."""
    sync_timeout: Annotated[DurationOrNever, Field(json_schema_extra={"default": "3s"})] = SYNC_TIMEOUT_S
    """If `durability` is sync: how long commits wait for an unresponsive standby. never: they never continue without a standby."""
    on_diverged: Literal["auto", "rejoin", "hold"] = "auto"
    """For a member with writes that the leader lacks. hold: keep them. rejoin: discard them. auto: keep acknowledged ones."""
    cooldown: Duration = 60.0
    """Minimum time between forced takeovers. It doubles with each further one within an hour."""
    remote_fence: RemoteFence | None = None
    """How to fence an old primary from another host. Default: no remote fencing."""
    follows_leader: tuple[FollowsLeaderEntry, ...] = ()
    """Client routing (VIPs, DNS records, proxies) and hooks that follow the leader."""
    member_checks: tuple[Literal["alive", "deep", "disk", "wal"], ...] = ()
    """Checks that each Postgres or Redis member gets, named NODE-GROUP-KIND. An entry of `checks` with that name replaces one."""
    client: Client | None = None
    """The connection that applications use. It is tested through its route, and against every candidate. Default: `drills.client`."""
    backups: Backups | None = None
    """Scheduled backups. Default: none."""
    objectives: Objectives = Objectives()
    """Objectives for availability and recovery (RTO and RPO)."""
    drills: Drills | None = None
    """Settings and schedules of drills. Default: drills run only by command."""
    postgres: EngineSection | None = None
    """Settings for engine postgres. Each member can override them."""
    redis: EngineSection | None = None
    """Settings for engine redis. Each member can override them."""
    service: EngineSection | None = None
    """Settings for engine service (any service with one active instance). Each member can override them."""
    sentinel: EngineSection | None = None
    """Settings for engine sentinel. Each member can override them."""

    @property
    def has_external_failover(self) -> bool:
        """Whether another system, such as Sentinel, manages the group's failover, so that quorate only follows it."""
        return self.engine in EXTERNAL_FAILOVER_ENGINES

    @property
    def application_client(self) -> Client | None:
        return self.client or self.drill_client

    @property
    def drill_client(self) -> Client | None:
        return self.client if self.drills is None else self.drills.client or self.client

    @property
    def insists_on_sync(self) -> bool:
        """Whether `sync` is written out, or implied by strict mode. It then also applies to a cache."""
        return self.durability is Durability.SYNC and ("durability" in self.model_fields_set or self.sync_timeout == "never")

    @property
    def standby_timeout_s(self) -> float:
        """How long a synchronous standby may be unresponsive before it is dropped or, with `sync_timeout: never`, replaced by another."""
        return SYNC_TIMEOUT_S if self.sync_timeout == "never" else self.sync_timeout

    @property
    def candidacies(self) -> dict[str, Candidacy]:
        return {name: member.candidacy for name, member in self.members.items()}

    def section(self) -> EngineSection | None:
        """Return the engine section that applies to all members, or None if the group has none."""
        section: EngineSection | None = getattr(self, self.engine)
        return section


class Configuration(Section):
    """The configuration file, quorate.yaml. It is the same on every node."""

    state_dir: AbsolutePath = Path("/var/lib/quorate")
    """Directory for persistent state. Each node uses a subdirectory with its own name."""
    coordination: Coordination
    """The coordinator, which stores the leases and the shared state. Default for one node without groups: a file in `state_dir`."""
    api: Api = Api()
    """The agents' HTTP API."""
    nodes: Annotated[dict[Name, Node], Field(min_length=1)]
    """All nodes that run an agent. Default without groups: one node named local."""
    defaults: Defaults = Defaults()
    """Default settings for all checks."""
    checks: dict[Name, CheckEntry] = Field(default={})
    """Health checks, by name."""
    maintenance_windows: Annotated[dict[Name, MaintenanceWindow], Field(max_length=100)] = Field(default={})
    """Recurring periods in which checks are silenced, by name."""
    groups: dict[Name, Group] = Field(default={})
    """Failover groups, by name."""
    preconditions: Preconditions = Preconditions()
    """The regular tests of the next failover's preconditions."""
    gates: dict[Name, Gate] = Field(default={})
    """Conditions over several checks, by name. A gate is open while all checks that it needs are healthy."""
    traffic: Annotated[dict[Name, Split], Field(max_length=20)] = Field(default={})
    """Traffic splits for blue-green and canary rollouts, or for weights that follow health, by name."""
    alerts: Alerts = Alerts()
    """Handling of alerts that Alertmanager sends to POST /api/v1/alerts."""
    remediations: dict[Name, Remediation] = Field(default={})
    """Automatic responses to confirmed alerts, by name."""
    notifications: dict[Name, Channel] = Field(default={})
    """Notification channels and heartbeats, by name."""
    ha: Ha | None = None
    """A primary and a secondary Kubernetes cluster (cloudspace) for `quorate ha-status`. Default: none."""
    _by_site: dict[str, Configuration] = PrivateAttr(default_factory=dict)

    @property
    def groups_with_a_lease(self) -> dict[str, Group]:
        """The groups that quorate fails over itself."""
        return {name: group for name, group in self.groups.items() if not group.has_external_failover}

    def page_of(self, node: str, *, in_container: bool) -> str:
        """Return the URL of a node's web UI, or "" if it is unknown. A browser cannot reach an address in a container network."""
        if (url := self.nodes[node].web_url) or in_container:
            return url or ""
        return f"{'http' if self.api.tls is None else 'https'}://{self.nodes[node].api}/"

    def in_site(self, site: str | None) -> Configuration:
        """Return the variant of the configuration in which checks and client routing inherit the connection to this site's coordinator."""
        return self._by_site.get(site or "", self)

    def set_site_variant(self, site: str, configuration: Configuration) -> None:
        self._by_site[site] = configuration
