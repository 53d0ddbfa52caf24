"""The configuration as types: every key, its unit, its default and one sentence on it. The generated schema and reference read this.

Values that depend on other parts of the file (does this node exist? does this check?) are judged in `references.py`; the file itself
is read in `loader.py`, which gives every problem its line. It never reads a file, a clock or the environment. Secrets are `SecretStr`, and
sections that also hold another model's keys show only the names of those: no secret appears in a repr, a log or `config show`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import (
    AfterValidator,
    BeforeValidator,
    ConfigDict,
    Field,
    PrivateAttr,
)

from actions.vip.options import Vip
from agent.configuration.address import host_and_port
from agent.configuration.document import Tree
from agent.configuration.follower_kinds import Dns, with_proxies
from agent.configuration.gates import Gate, Ha
from agent.configuration.notifications import Channel
from agent.configuration.remediations import Alerts, Remediation
from agent.configuration.section import SHOWN_SECRET, Name, Secret, Section
from agent.decision.group import Durability, FenceLayer, OnCrash
from agent.toolkit.option_types import AbsolutePath, Duration, Size
from checks.base import CheckOptions, Level
from checks.network import as_written, host_alone


def consul_url(url: str) -> str:
    """The URL without a slash at its end; raises ValueError with a sentence for what is no address of a server."""
    matched = re.fullmatch(r"(https?)://(\[[0-9A-Fa-f:.]+\]|[^\s:\[\]/@?#]+)(?::([0-9]{1,5}))?/?", url, re.ASCII)
    if matched is None or not 1 <= int(matched[3] or 80) <= 65535:
        raise ValueError("expected http:// or https://, a host and a port, and nothing else")
    return url.removesuffix("/")


def key_folder(folder: str) -> str:
    """The name of a folder of keys; raises ValueError with a sentence."""
    if re.fullmatch(r"[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*", folder, re.ASCII) is None:
        raise ValueError("expected letters, digits, dots, - and _, with single slashes between them only")
    return folder


def _lower(word: object) -> object:
    return word.lower() if isinstance(word, str) else word


EngineName = Literal["postgres", "redis", "service", "sentinel"]
"""A kind of service that quorate fails over, or whose own failover it follows. The model of its instances: instances.py."""
LED_ELSEWHERE: frozenset[EngineName] = frozenset({"sentinel"})
"""Engines whose failover has another owner: quorate elects nobody there and fences nothing."""
Host = Annotated[str, AfterValidator(host_alone), Field(max_length=253)]
"""A host's name or number, without a port."""
HostPort = Annotated[str, as_written(host_and_port)]
ConsulUrl = Annotated[str, AfterValidator(consul_url), Field(max_length=300)]
Text = Annotated[str, Field(min_length=1, max_length=4096)]


class OpenSection(Section):
    """A section that also holds keys of another model, which validates them. They may be secrets: a repr shows only their names."""

    model_config = ConfigDict(extra="allow", frozen=True, defer_build=True)

    @property
    def others(self) -> dict[str, Tree]:
        """The keys of the other model, as they were written."""
        return dict(self.model_extra or {})

    def __repr_args__(self) -> Iterator[tuple[str | None, Any]]:
        yield from ((name, getattr(self, name)) for name in type(self).model_fields)
        yield from ((name, SHOWN_SECRET) for name in self.others)


class Consul(Section):
    """Consul as coordinator."""

    url: ConsulUrl | tuple[ConsulUrl, ...] = "http://127.0.0.1:8500"
    """Address of an agent or server; of a list, the next one is asked when one does not answer."""
    token: Secret | None = None
    """ACL token. Better: token_file."""
    token_file: AbsolutePath | None = None
    """File that holds the ACL token; read again when it changes."""
    prefix: Annotated[str, AfterValidator(key_folder), Field(max_length=200)] = "quorate"
    """Folder of all keys, without a slash at its end."""
    ca_file: AbsolutePath | None = None
    """Authorities that may vouch for a server (https), PEM; the system's if not given."""
    cert: AbsolutePath | None = None
    """Certificate to show to a server (https), PEM. Needs `key`. Read again when it changes, as are the others."""
    key: AbsolutePath | None = None
    """Its key, PEM, without a passphrase."""
    tls_server_name: Text | None = None
    """What the servers' certificates (https) name, if not their addresses: those that Consul makes say server.DATACENTER.consul."""

    @property
    def urls(self) -> tuple[str, ...]:
        return (self.url,) if isinstance(self.url, str) else self.url


class Local(Section):
    """A file on this host as coordinator: for a demo, a test, one machine with several instances. Does not survive the host."""

    path: AbsolutePath
    """The SQLite file that all agents of this host share. Not on a network file system."""


class Coordination(Section):
    """Where the nodes meet: exactly one of `consul` and `local`."""

    consul: Consul | None = None
    """The coordinator for several hosts."""
    local: Local | None = None
    """The coordinator for one host."""


class ApiTls(Section):
    """TLS of the agent's own address."""

    cert: AbsolutePath
    """Certificate and chain, PEM."""
    key: AbsolutePath
    """Its key, PEM."""
    client_ca: AbsolutePath | None = None
    """Clients must show a certificate of this authority."""

    @property
    def files(self) -> tuple[Path, ...]:
        return (self.cert, self.key) if self.client_ca is None else (self.cert, self.key, self.client_ca)


class Api(Section):
    """The agent's HTTP edge. Addresses are those of `nodes`."""

    tls: ApiTls | None = None
    """Plain HTTP if not given."""
    tokens_file: AbsolutePath | None = None
    """Tokens and their roles, for writes and for reads from other hosts."""
    peer_key_file: AbsolutePath | None = None
    """Shared key by which agents know one another."""
    private: bool = False
    """Ask for a token on /livez, /readyz, /groups and /metrics, too."""


class WatchdogDevice(Section):
    """The device that resets the machine unless this node's watchdog feeds it. Needs the right to open it; one node a machine."""

    device: AbsolutePath = Path("/dev/watchdog")
    """Its file."""
    timeout: Duration = 3.0
    """After how long without being fed it resets the machine: whole seconds, at most ttl + fence_budget - renew of the node's groups."""


class Node(Section):
    """One agent and where the others reach it."""

    address: Host = "127.0.0.1"
    """Address by which the other nodes reach this node's services."""
    api: HostPort = "127.0.0.1:8480"
    """HOST:PORT by which everybody reaches this agent. It listens there."""
    listen: HostPort | None = None
    """HOST:PORT on which it listens instead, where that is not what the others use: in a container."""
    site: Text | None = None
    """Where it stands, for people."""
    watchdog: WatchdogDevice | None = None
    """The device that resets the machine; none is used if not given."""

    @property
    def listens_on(self) -> str:
        return self.listen or self.api


class Defaults(Section):
    """What a check has when it does not say."""

    every: Duration = 5.0
    """Interval."""
    timeout: Duration = 2.0
    """Deadline of one run."""
    rise: Annotated[int, Field(ge=1, le=100)] = 2
    """Healthy runs in a row until it counts as healthy again."""
    fall: Annotated[int, Field(ge=1, le=100)] = 3
    """Unhealthy runs in a row until it counts as unhealthy."""


class CheckEntry(OpenSection):
    """One check of the catalogue. The keys of its `type` stand beside these; they are validated by the kind's own model."""

    type: Annotated[Name, BeforeValidator(_lower)]
    """The kind: a file of checks/ or a plugin's name."""
    level: Level = Level.LIVENESS
    """How deep it asks."""
    on: tuple[Name, ...] | None = None
    """The nodes that run it; all if not given."""
    every: Duration | None = None
    """Interval; that of `defaults` if not given. So are the next three."""
    timeout: Duration | None = None
    """Deadline of one run."""
    rise: Annotated[int, Field(ge=1, le=100)] | None = None
    """Healthy runs in a row until it counts as healthy again."""
    fall: Annotated[int, Field(ge=1, le=100)] | None = None
    """Unhealthy runs in a row until it counts as unhealthy."""
    requires: tuple[Name, ...] = ()
    """Checks without which this one cannot tell: while one of them is unhealthy this one is unknown."""
    _options: CheckOptions | None = PrivateAttr(None)

    @property
    def options(self) -> CheckOptions | None:
        """Its other keys as the kind's own model, once they were found right: thousands of checks are judged once, not at each use."""
        return self._options

    def keep_options(self, options: CheckOptions) -> None:
        self._options = options


class Lease(Section):
    """The time limits of a group's lease."""

    ttl: Duration = 5.0
    """How long a renewal lasts for its holder."""
    renew: Duration = 1.0
    """How often the holder renews."""
    fence_budget: Duration = 0.5
    """How long fencing may take."""
    failsafe: bool = True
    """Ask the voters directly when the coordinator takes no writes. For that the agents need api.peer_key_file."""


class Quorum(Section):
    """When a quorum of observers is believed."""

    patience: Duration = 10.0
    """How long a quorum must call the service unusable while its holder still renews."""
    forced_takeovers: Annotated[int, Field(ge=1, le=16)] = 3
    """So many leaders may be replaced within an hour although they renew; then none until an operator resumes the group."""


class DockerFence(Section):
    """Kill the old primary's container."""

    engine: Text = "unix:///var/run/docker.sock"
    """Where its Docker Engine answers: unix:///path or tcp://HOST:PORT; HOST may be {address}."""
    containers: dict[Name, Text]
    """The container of each member."""


class HttpFence(Section):
    """Send a request; a status of 2xx means that the old primary is ended."""

    url: Text
    """May hold {node}, {address} and {epoch}. So may the body."""
    method: Literal["POST", "PUT", "PATCH", "DELETE"] = "POST"
    """The request's method."""
    body: Annotated[str, Field(max_length=4096)] = ""
    """What is sent."""
    headers_file: AbsolutePath | None = None
    """File of `Name: value` lines, for secrets; read at each use."""


class RemoteFence(Section):
    """How to end an old primary from another host when it goes on taking writes with its lease over: exactly one way."""

    docker: DockerFence | None = None
    """Its container is killed."""
    exec: tuple[Text, ...] | None = None
    """A program is run: its absolute path and its arguments, which may hold {node}, {address} and {epoch}. No shell."""
    http: HttpFence | None = None
    """A request is sent."""
    timeout: Duration = 10.0
    """What takes longer is ended, and tried again."""


class Member(OpenSection):
    """A node that runs the service. Also takes the keys of the engine's section, to override them here."""

    priority: Annotated[int, Field(ge=0, le=1000)] = 100
    """Preference among equals; 0: never chosen."""
    nofailover: bool = False
    """Never chosen."""


class EngineSection(OpenSection):
    """The engine's keys as written for the whole group. They are whole only together with a member's own: `engine_section.instance_of`."""


class Hook(Section):
    """Fixed commands that are run when a node was elected or defeated, or its service failed: lists of words, never a shell."""

    on_elected: tuple[Text, ...] = ()
    """Run on the new leader once its service takes writes and everything else that follows it points there."""
    on_defeated: tuple[Text, ...] = ()
    """Run on a node that led, once its lease is gone and nothing points to it any more."""
    on_error: tuple[Text, ...] = ()
    """Run on the leader when its service ended by itself, does not come up or is unwell; whether another one takes over or not."""
    timeout: Duration = 10.0
    """A command that takes longer is killed with all that it started."""


@with_proxies
class Follower(Section):
    """One thing that follows the leader: exactly one of these keys."""

    vip: Vip | None = None
    """A virtual IP address."""
    hook: Hook | None = None
    """Commands of your own."""
    dns: Dns | None = None
    """A DNS name."""


class Group(Section):
    """One failover group: one lease, one leader."""

    engine: EngineName
    """The kind of service. The section of its name says how to reach and control it."""
    members: Annotated[dict[Name, Member], Field(min_length=1)]
    """Nodes that run it."""
    witnesses: tuple[Name, ...] = ()
    """Nodes that only observe and vote."""
    lease: Lease = Lease()
    """Its time limits."""
    fence: Literal["auto"] | tuple[FenceLayer, ...] = "auto"
    """Layers that must stand; auto: all that this host can do, at least seal and watchdog. An empty list fences NOTHING."""
    quorum: Quorum = Quorum()
    """When the observers are believed."""
    durability: Durability = Durability.ASYNC
    """Whose acknowledgement a commit waits for: nobody's, or that of every standby of the set."""
    max_lag: Size = 1 << 20
    """A member further behind is not chosen."""
    on_crash: OnCrash = OnCrash.FAILOVER
    """What the leader does when its service alone crashed."""
    restart_timeout: Duration = 10.0
    """For on_crash: restart, before it gives up."""
    sync_timeout: Duration = 3.0
    """In `sync`: how long commits wait for a standby that is gone or silent before the set shrinks without it."""
    cooldown: Duration = 60.0
    """After a leader that renews was replaced: so long until the next one may be; twice as long after each further one of an hour."""
    remote_fence: RemoteFence | None = None
    """How to end an old primary from another host; nobody does if not given."""
    follows_leader: tuple[Follower, ...] = ()
    """What follows the leader."""
    postgres: EngineSection | None = None
    """For engine postgres: what holds for every member that does not say otherwise."""
    redis: EngineSection | None = None
    """For engine redis: the same."""
    service: EngineSection | None = None
    """For engine service, anything of which one instance is active: the same."""
    sentinel: EngineSection | None = None
    """For engine sentinel: the same."""

    @property
    def is_led_elsewhere(self) -> bool:
        """Whether its failover has another owner, whom quorate only follows."""
        return self.engine in LED_ELSEWHERE

    def section(self) -> EngineSection | None:
        """What the file says of its engine for all members."""
        section: EngineSection | None = getattr(self, self.engine)
        return section


class Configuration(Section):
    """quorate.yaml: one file, the same on every node."""

    state_dir: AbsolutePath = Path("/var/lib/quorate")
    """Each node keeps what it must remember in a folder of its own name below this."""
    coordination: Coordination
    """Where the nodes meet."""
    api: Api = Api()
    """The agents' HTTP edge."""
    nodes: Annotated[dict[Name, Node], Field(min_length=1)]
    """Every agent."""
    defaults: Defaults = Defaults()
    """What a check has when it does not say."""
    checks: dict[Name, CheckEntry] = Field(default={})
    """The check catalogue."""
    groups: dict[Name, Group] = Field(default={})
    """The failover groups."""
    gates: dict[Name, Gate] = Field(default={})
    """What depends on several checks at once: a gate is open while all that it needs is well."""
    alerts: Alerts = Alerts()
    """Alertmanager's alerts: POST /api/v1/alerts."""
    remediations: dict[Name, Remediation] = Field(default={})
    """What is done about alerts that are found to be true."""
    notifications: dict[Name, Channel] = Field(default={})
    """Who is told of what, and how; and a pulse, so that silence is noticed."""
    ha: Ha | None = None
    """Two cloudspaces of which one stands in for the other; nothing is said of them if not given."""
