"""Check a cloudspace: a Kubernetes cluster and its node pools in one region, at any provider.

liveness: the API server responds. readiness: the expected number of nodes is ready, new pods are scheduled, the service responds, and the
provider, if configured, reports no problem. deep: in addition, no node is under pressure, every pod can be scheduled, and the credentials
are not about to expire. All requests run concurrently, so one that hangs does not delay the others. The check never writes to the cluster.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, ClassVar, Self

from pydantic import Field, SecretStr, model_validator

from agent.toolkit.clients.kubernetes import Access, in_cluster
from agent.toolkit.option_types import Duration
from agent.toolkit.reloading_files import ReloadingFile
from agent.toolkit.security.tls import Tls
from checks.base import Check, CheckOptions, Level, Measurement, Result, RunLog, Unit
from checks.cloudspace.cluster import ClusterClient, PollSettings, Snapshot
from checks.cloudspace.credentials import ClusterAuth
from checks.cloudspace.evaluation import Reading, evaluate
from checks.cloudspace.facts import CloudspaceFacts, pools_of
from checks.cloudspace.kubeconfig import read_kubeconfig
from checks.cloudspace.provider import CachedProvider, ProviderState
from checks.cloudspace.provider_kubernetes import KubernetesOptions
from checks.cloudspace.providers import AnyProvider
from checks.default_level import DefaultLevelOptions
from checks.findings import trigger_status_of
from checks.http_client import BaseUrl, HttpClient, HttpUrl, StatusCodes
from checks.network import Failure, ProbeFailed, Progress, Reason, attempt, run_probe
from checks.secret_file import at_most_one
from checks.tls_trust import TlsCheckOptions

_GRACE_S = 0.5
"""Each request enforces the deadline itself. This is extra time for evaluating the results."""


class CloudspaceOptions(TlsCheckOptions, DefaultLevelOptions):
    """Options of `type: cloudspace`. The TLS keys apply to `url`."""

    cloudspace: Annotated[str, Field(pattern=r"^[A-Za-z0-9]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?$")]
    """The name of the cluster at its provider."""
    region: str = ""
    """The expected region. Defaults to the region that the provider or the node labels report. If the provider reports a different one, the
    status is unknown.
    """
    kubeconfig: Path | None = None
    """The kubeconfig file. Without it and `url`, the check uses the service account of the agent's pod."""
    context: str | None = None
    """The kubeconfig context. Defaults to the current context."""
    url: BaseUrl | None = None
    """The URL of the API server, such as https://192.0.2.1:6443, instead of a kubeconfig. Use it with token, token_file or cert."""
    token: SecretStr | None = None
    """The service account token. Prefer token_file."""
    token_file: Path | None = None
    """A file whose first line is the service account token. It is read on every run, so the token can be rotated."""
    provider: AnyProvider | None = None
    """The cluster's provider and the expected pool sizes. Without it, the expected size is the number of registered nodes."""
    service_url: HttpUrl | None = None
    """A URL that clients use in this cluster. While it responds, an unreachable cluster API is only degraded."""
    service_status: StatusCodes = ("2xx", "3xx")
    """The HTTP status codes or classes of `service_url` that count as healthy."""
    pods_wait: Duration = 300.0
    """How long a pod may remain unscheduled."""
    building_takes: Duration = 1800.0
    """How long provisioning a new cluster or server may take."""
    warn_before_expiry: Duration = 43200.0
    """deep: report degraded this long before credentials expire, unless they are renewed automatically."""

    @model_validator(mode="after")
    def _validate_combination(self) -> Self:
        at_most_one("token", self.token, self.token_file)
        if self.url is not None and self.kubeconfig is not None:
            raise ValueError("expected kubeconfig or url, not both")
        if self.url is None and (self.token is not None or self.token_file is not None or self.client_tls != Tls()):
            raise ValueError("token, token_file and the TLS keys require url; a kubeconfig contains its own credentials")
        if self.url is not None and self.url.endswith(("/api", "/api/v1")):
            raise ValueError("expected url without /api/v1, which the check appends itself")
        if self.kubeconfig is not None and not self.kubeconfig.is_absolute():
            raise ValueError("expected an absolute path for kubeconfig, such as /etc/quorate/runners.kubeconfig")
        if self.context is not None and self.kubeconfig is None:
            raise ValueError("context requires kubeconfig")
        return self


MEASUREMENTS: tuple[Measurement[CloudspaceFacts], ...] = (
    Measurement("api_response", Unit.SECONDS, "Response time of the API server.", lambda f: f.api_latency_s, title="API response time"),
    Measurement(
        "ready_nodes",
        Unit.NONE,
        "Nodes of a pool that accept pods.",
        lambda f: {p.name: p.ready for p in f.pools},
        labels=("pool",),
        is_key=True,
    ),
    Measurement("expected_nodes", Unit.NONE, "Expected nodes of a pool.", lambda f: {p.name: p.wanted for p in f.pools}, labels=("pool",)),
)


class CloudspaceCheck(Check[CloudspaceOptions]):
    """Probes one Kubernetes cluster."""

    kind: ClassVar[str] = "cloudspace"
    options_model: ClassVar[type[CheckOptions]] = CloudspaceOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "cloudspaces"
    option_levels: ClassVar = {Level.READINESS: ("provider", "pods_wait", "building_takes"), Level.DEEP: ("warn_before_expiry",)}
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a Kubernetes cluster and its node pools ([details](cloudspaces.md))"
    example: ClassVar[str] = """\
runners:
  type: cloudspace                   # a Kubernetes cluster with its node pools in one region (docs/cloudspaces.md)
  level: readiness
  cloudspace: runners-east           # the name of the cluster at its provider
  region: us-east-1                  # the status is unknown if the provider reports another region
  kubeconfig: /etc/quorate/runners-east.kubeconfig   # without it and url: the service account of the agent's own pod
  #context: runners-east             # default: the current context
  #url: https://192.0.2.50:6443      # instead of a kubeconfig, with the next seven keys
  #token: secret                     # prefer token_file
  #token_file: /etc/quorate/runners-east.token
  #ca: /etc/quorate/runners-east.ca.pem   # as for http
  verify: true                       # false only with url
  #cert: /etc/quorate/runners-east.pem    # a client certificate, instead of a token
  #key: /etc/quorate/runners-east.key
  #tls_server_name: kubernetes       # the name in the server's certificate, if it differs from the host of url
  provider:                          # the cluster's provider and the expected pool sizes
    type: kubernetes                 # queries only the cluster; the other types are spot and exec
    #pool_label: example.test/pool   # the node label that names the pool; default: the labels of the major providers
    pools:
      runners: {min: 4, max: 25}     # or {nodes: 4}; for other pools, the number of registered nodes is expected
  #provider:                         # Rackspace Spot
    #type: spot
    #ask_every: 30s                  # the minimum interval between queries
    #organisation: example-org
    #token_file: /etc/quorate/spot.token   # the refresh token from the Spot console
    #pools: {runners: 3f6d1c1e-0b52-4c39-9a57-6c1f0e5a7b01}   # your own names for the pools
    #api_url: https://spot.rackspace.com
    #login_url: https://login.spot.rackspace.com   # where the refresh token is exchanged, using the public client_id
    #client_id: mwG3lUMV8KyeMqHe4fJ5Bb3nM1vBvRNa
    #ca: /etc/quorate/tls/ca.pem     # this key and the next four apply to both URLs
    #verify: true
    #cert: /etc/quorate/tls/client.pem
    #key: /etc/quorate/tls/client.key
    #tls_server_name: spot.example.test
    #notices_file: /var/lib/spot/notices   # the file to which your webhook appends preemption notices
  #provider:                         # a custom command that prints JSON
    #type: exec
    #command: [/usr/local/bin/runners-facts, --region, us-east]
    #env: {PROFILE: ops}             # in addition to PATH, HOME, the locale and the time zone
    #pool_label: example.test/pool
  #service_url: https://east.runners.example.test/healthz   # while this URL responds, an unreachable cluster API is only degraded
  service_status: [2xx, 3xx]         # status codes of service_url that count as healthy
  pods_wait: 5m                      # how long a pod may remain unscheduled
  building_takes: 30m                # how long provisioning a cluster, server or node may take
  #warn_before_expiry: 12h           # deep: degraded this long before credentials expire, unless they renew automatically
  every: 15s
  timeout: 5s
"""

    def __init__(self, level: Level, options: CloudspaceOptions) -> None:
        super().__init__(level, options)
        name = options.cloudspace
        self._target = f"{name}'s cluster API"
        provider = options.provider or KubernetesOptions()
        settings = PollSettings(
            provider.labels,
            options.pods_wait,
            options.building_takes,
            liveness_only=level is Level.LIVENESS,
            liveness_first=options.tests_liveness_first(level),
        )
        self._cluster = ClusterClient(name, ClusterAuth(self._target, _access_loader(options)), settings)
        self._provider = CachedProvider(provider.connect(name), provider.ask_every)
        self._service = HttpClient(options.service_url or "", options.service_url or "", Tls())
        self._was_complete = False

    async def probe(self, timeout_s: float, log: RunLog) -> Result:
        progress = Progress(log)
        return await run_probe(self._target, timeout_s + _GRACE_S, progress, self._probe(timeout_s, progress))

    async def _probe(self, timeout_s: float, progress: Progress) -> Result:
        log = progress.log
        polled, service_failure, provider_state = await asyncio.gather(
            self._cluster.poll(Progress(log, timeout_s=timeout_s)),
            self._probe_service(timeout_s, Progress(log)),
            self._query_provider(timeout_s, Progress(log)),
        )
        reading = self._build_reading(polled, service_failure, provider_state)
        facts = reading.facts
        if facts.cluster is not None and facts.pools:
            self._was_complete = facts.ready >= facts.wanted or (self._was_complete and facts.ready > 0)
        if self.options.tests_liveness_first(self.level):
            api_failure = self._cluster.livez_failure if self._cluster.has_livez_answered else reading.api_failure
            liveness = evaluate(Reading(replace(facts, pools=(), provider=None), Level.LIVENESS, api_failure, service_failure))
            progress.trigger_status = trigger_status_of(liveness)
            return self.options.unless_untested(liveness, evaluate(reading))
        return evaluate(reading)

    # ------------------------------------------------------------ requests

    async def _probe_service(self, timeout_s: float, progress: Progress) -> Failure | None:
        """Return why `service_url` is unhealthy, or None if it is healthy or not configured."""
        if self.options.service_url is None:
            return None
        return await attempt(self.options.service_url, timeout_s, progress, self._get_service(self.options.service_url, progress))

    async def _get_service(self, url: str, progress: Progress) -> None:
        async with self._service.open(progress) as session:
            response = await session.request("GET", url, limit_bytes=0)
        if not response.is_one_of(self.options.service_status):
            raise ProbeFailed(Reason.FAILED, f"{url} returned HTTP {response.status}, expected {' or '.join(self.options.service_status)}")

    async def _query_provider(self, timeout_s: float, progress: Progress) -> ProviderState:
        return ProviderState() if self.level is Level.LIVENESS else await self._provider.poll(timeout_s, progress)

    # ------------------------------------------------------------ combining the results

    def _is_service_up(self, failure: Failure | None) -> bool | None:
        if self.options.service_url is None or (failure is not None and not failure.is_conclusive):
            return None
        return failure is None

    def _build_reading(self, polled: Snapshot | Failure, service_failure: Failure | None, provider_state: ProviderState) -> Reading:
        options = self.options
        snapshot = None if isinstance(polled, Failure) else polled
        cluster = None if snapshot is None else snapshot.cluster
        provider_region = provider_state.facts.region if provider_state.facts is not None else ""
        cluster_region = cluster.region if cluster is not None else ""
        facts = CloudspaceFacts(
            name=options.cloudspace,
            region=options.region or provider_region or cluster_region,
            api_answers=self._cluster.has_responded or (isinstance(polled, Failure) and polled.reason is Reason.LOGIN),
            api_latency_s=None if snapshot is None else snapshot.latency_s,
            service_answers=self._is_service_up(service_failure),
            pools=() if self.level is Level.LIVENESS else pools_of(provider_state.facts, cluster),
            cluster=cluster,
            provider=provider_state.facts,
            access_ends_wall_s=None if snapshot is None else snapshot.access_ends_wall_s,
            access="the kubeconfig" if snapshot is None else snapshot.access,
        )
        return Reading(
            facts,
            self.level,
            api_failure=polled if isinstance(polled, Failure) else None,
            service_failure=service_failure,
            provider_state=provider_state,
            was_complete=self._was_complete,
            build_s=options.building_takes,
            warn_before_expiry_s=options.warn_before_expiry,
        )


def _access_loader(options: CloudspaceOptions) -> Callable[[], Access]:
    """Return a function that loads the cluster's address and credentials. A kubeconfig is read again when it has changed."""
    if options.kubeconfig is not None:
        return ReloadingFile((options.kubeconfig,), partial(read_kubeconfig, options.kubeconfig, options.context)).get
    if options.url is not None:
        source = "`token`"
        if options.token_file is not None:
            source = f"the token in {options.token_file}"
        elif options.token is None and options.cert is not None:
            source = f"the certificate in {options.cert}"
        access = Access(options.url, options.client_tls, token=options.token, token_file=options.token_file, source=source)
        return lambda: access
    return ReloadingFile((), _own_pod).get


def _own_pod() -> Access:
    access = in_cluster()
    if access is None:
        raise ProbeFailed(Reason.LOCAL, "the agent is not running in a pod with a service account; set `kubeconfig` or `url`")
    return access
