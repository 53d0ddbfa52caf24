"""Check a Traefik instance.

liveness: GET /ping, which shows only that the process is alive; a draining instance is alive. readiness: Traefik is not draining, the API
lists the required entry points, routers and services, each of these services has a server that is up, and backends answer `requests`. deep:
the same for every service, no lost router, no errors or warnings, no certificate about to expire, and the configuration is loaded.

After /ping, the API, each request, each certificate and the metrics are probed concurrently, so that none can prevent another.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from http.client import responses
from pathlib import Path
from time import monotonic, time
from typing import Annotated, ClassVar

import aiohttp
from pydantic import AfterValidator, Field, SecretStr, TypeAdapter, model_validator
from yarl import URL

from agent.toolkit.clients.http_response import HttpResponse
from agent.toolkit.option_types import Duration
from agent.toolkit.security.masking import remember, secrets_in_headers
from agent.toolkit.text import clean
from checks.base import Check, CheckOptions, Level, Result, RunLog, Status
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, conclude, degraded, healthy, joined, unhealthy, unknown, worst_first
from checks.http_client import BaseUrl, HttpClient, HttpSession, HttpUrl, server_time_of
from checks.network import Failure, ProbeFailed, Progress, attempt, join_some, parse_host, run_probe
from checks.secret_file import at_most_one, secret_of
from checks.state_file import StatefulOptions
from checks.tls_trust import TlsCheckOptions
from checks.traefik.api import entry_findings, forwarding_findings, login_failure, parse, read_list, server_findings
from checks.traefik.clients import RequestOptions, expiry_findings, fetch_certificate, parse_server_name, probe_request
from checks.traefik.facts import (
    MEASUREMENTS,
    Certificate,
    EntryPoint,
    Overview,
    Router,
    Service,
    State,
    TraefikFacts,
    entries_named,
    final_services,
)
from checks.traefik.issued_certificates import IssuedCertificates, names_to_test
from checks.traefik.known_routers import KnownRouters, matches_any
from checks.traefik.metrics import Metrics, read_metrics, reload_findings

_OVERVIEW = TypeAdapter(Overview)
_NAMES = TypeAdapter(tuple[EntryPoint, ...])
_ROUTERS = TypeAdapter(tuple[Router, ...])
_SERVICES = TypeAdapter(tuple[Service, ...])
RETRY_AFTER_S = 60.0
"""An optional API that has rejected the check is not queried for this long, because Traefik may log each attempt."""
_REJECTIONS = frozenset({Cause.PERMISSION_DENIED, Cause.ENDPOINT_NOT_FOUND, Cause.SERVER_ERROR})
_GRACE_S = 0.2
"""Each part enforces the deadline itself. This is extra time for combining their results."""

FactsAndFindings = tuple[TraefikFacts, list[Finding]]


def _validate_server_names(value: tuple[str, ...]) -> tuple[str, ...]:
    for name in value:
        parse_server_name(name)
    return value


class TraefikOptions(TlsCheckOptions, DefaultLevelOptions, StatefulOptions):
    """Options of `type: traefik`."""

    url: BaseUrl
    """The URL of the entry point that serves /ping and the API, such as http://127.0.0.1:8080."""
    user: str | None = None
    """The user for basic authentication, with password or password_file."""
    password: SecretStr | None = None
    """The password. Prefer password_file."""
    password_file: Path | None = None
    """A file whose first line is the password. It is read on every run, so the password can be rotated."""
    entry_points: tuple[str, ...] = ()
    """The entry points that must exist."""
    routers: tuple[str, ...] = ()
    """The routers that must exist and be enabled: NAME@PROVIDER, or NAME for any provider."""
    services: tuple[str, ...] = ()
    """The services that must exist and have a server that is up, named like routers."""
    optional_routers: tuple[str, ...] = ()
    """deep: the routers that may disappear, named like `routers`; `*` matches any text."""
    forget_routers_after: Duration = 24 * 3600.0
    """deep: how long any other router that has disappeared makes the check unhealthy."""
    terminating_status: int = Field(default=503, ge=201, le=599)
    """Traefik's ping.terminatingStatusCode, which it returns while draining."""
    entry_host: Annotated[str, AfterValidator(parse_host)] | None = None
    """The host on which the entry points listen, regardless of DNS. Defaults to the host in `url`."""
    requests: tuple[RequestOptions, ...] = ()
    """readiness: client requests that must be answered by the backend of a router."""
    certificates: Annotated[tuple[str, ...], AfterValidator(_validate_server_names)] = ()
    """deep: the names (NAME:PORT if the port is not 443) whose certificates are checked, in addition to those of HTTPS `requests`."""
    degraded_before_expiry: Duration = 336 * 3600.0
    """Report degraded this long before a certificate expires."""
    unhealthy_before_expiry: Duration = 72 * 3600.0
    """Report unhealthy this long before a certificate expires."""
    metrics_url: HttpUrl | None = None
    """deep: the URL of the Prometheus metrics, such as http://127.0.0.1:8080/metrics. They list every loaded certificate."""
    config_files: tuple[Path, ...] = ()
    """deep: the local files and directories of the file provider. The metrics must show a reload after their last change."""
    reload_within: Duration = 10.0
    """How long Traefik may take to reload after such a change."""

    @model_validator(mode="after")
    def _validate_combination(self) -> TraefikOptions:
        at_most_one("password", self.password, self.password_file)
        if (self.user is None) != (self.password is None and self.password_file is None):
            raise ValueError("expected user together with password or password_file")
        if self.unhealthy_before_expiry > self.degraded_before_expiry:
            raise ValueError("expected unhealthy_before_expiry to be at most degraded_before_expiry")
        if self.certificates and not self.verify:
            raise ValueError("certificates requires verify: true; use `ca` to trust a private CA")
        if self.config_files and self.metrics_url is None:
            raise ValueError("config_files requires metrics_url, because only the metrics report the last reload")
        return self

    @property
    def needs_api(self) -> bool:
        """Whether the entry asks for something that only the API can tell."""
        return not self.has_default_level or bool(self.entry_points or self.routers or self.services or self.user)

    @property
    def server_names(self) -> tuple[tuple[str, int], ...]:
        """The name and port of each certificate to check."""
        urls = [URL(request.url) for request in self.requests if self.verify]
        implied = [(url.host or "", url.port or 443) for url in urls if url.scheme == "https"]
        return tuple(dict.fromkeys([*map(parse_server_name, self.certificates), *implied]))


class TraefikCheck(Check[TraefikOptions]):
    """Probes one Traefik instance."""

    kind: ClassVar[str] = "traefik"
    options_model: ClassVar[type[CheckOptions]] = TraefikOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "traefik"
    default_level: ClassVar[Level] = Level.DEEP
    option_levels: ClassVar = {
        Level.READINESS: ("entry_points", "routers", "services", "requests"),
        Level.DEEP: (
            "optional_routers",
            "forget_routers_after",
            "certificates",
            "degraded_before_expiry",
            "unhealthy_before_expiry",
            "metrics_url",
            "config_files",
            "reload_within",
        ),
    }
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a Traefik instance: routers, services, certificates and client requests"
    example: ClassVar[str] = """\
edge:
  type: traefik
  level: deep
  url: http://127.0.0.1:8080         # the entry point with /ping (liveness) and the API (readiness, deep)
  #user: quorate                     # basic authentication
  #password: secret                  # prefer password_file
  #password_file: /etc/quorate/traefik.password
  entry_points: [web]                # readiness: entry points that must exist
  routers: [web@file]                # readiness: routers that must exist and be enabled; omit @PROVIDER to match any provider
  services: [web@file]               # readiness: services that must exist and have a server that is up; deep checks all services
  optional_routers: []               # deep: routers that may disappear, such as [old-shop, "preview-*"]
  forget_routers_after: 24h          # deep: how long any other router that has disappeared makes the check unhealthy
  terminating_status: 503            # ping.terminatingStatusCode; a draining Traefik is degraded (liveness) or unhealthy (readiness)
  #entry_host: 192.0.2.13            # where the entry points listen, regardless of DNS; default: the host in url
  requests:                          # readiness: client requests that a backend must answer, not Traefik itself
    - url: http://shop.example.test/healthz   # host and path choose the router, the port the entry point
      expect_status: [2xx]           # as for http; Traefik's own 404, 502, 503 and 504 are never healthy
      #expect_text: ok
  certificates: []                   # deep: names (NAME:PORT if not 443) whose certificates are checked, besides those of requests
  degraded_before_expiry: 336h       # deep: degraded this long before a certificate expires
  unhealthy_before_expiry: 72h
  #metrics_url: http://127.0.0.1:8080/metrics   # deep: checks every loaded certificate (degraded at worst); config_files needs it
  #config_files: [/etc/traefik/dynamic]   # the file provider's files and directories; a change must cause a reload.
                                     # Replace files with a rename: Traefik may load a partly written file
  reload_within: 10s                 # how long that reload may take
  #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http; all but tls_server_name apply to requests and certificates
"""

    def __init__(self, level: Level, options: TraefikOptions) -> None:
        super().__init__(level, options)
        self._target_name = f"Traefik at {options.url}"
        tls = options.client_tls
        self._client = HttpClient(self._target_name, options.url, tls)
        entry_host = options.entry_host or URL(options.url).host
        scheme = "https" if options.certificates or any(item.url.startswith("https") for item in options.requests) else "http"
        self._entry_client = HttpClient(
            f"the entry point at {entry_host}", f"{scheme}:", replace(tls, server_name=None), connect_to=entry_host
        )
        self._metrics = HttpClient(options.metrics_url or "", options.metrics_url or "", tls)
        untracked = (*options.optional_routers, *options.routers)  # the latter are required anyway
        self._known_routers = KnownRouters(options.url, untracked, options.forget_routers_after, options.state_file)
        self._issued = IssuedCertificates(entry_host or "")
        self._rejection: Failure | None = None
        self._retry_at_s = 0.0

    def _headers(self) -> dict[str, str]:
        password = secret_of("password_file", self.options.password, self.options.password_file)
        headers: dict[str, str] = {}
        if self.options.user is not None and password is not None:
            headers["Authorization"] = aiohttp.encode_basic_auth(self.options.user, password.get_secret_value(), "utf-8")
            remember((self.options.url, self.options.user), secrets_in_headers(headers))
        return headers

    async def probe(self, timeout_s: float, log: RunLog) -> Result:
        progress = Progress(log)
        return await run_probe(self._target_name, timeout_s + _GRACE_S, progress, self._probe(timeout_s, progress))

    async def _probe(self, timeout_s: float, progress: Progress) -> Result:
        options = self.options

        async def part[T](target: str, read: Callable[[Progress], Awaitable[T]]) -> T | Failure:
            own = Progress(progress.log, started=progress.started, timeout_s=timeout_s)
            return await attempt(target, timeout_s, own, read(own), spent_s=own.elapsed_s)

        ping = await part(self._target_name, self._ping)
        liveness = ping.finding if isinstance(ping, Failure) else self._liveness_finding(ping)
        if options.has_default_level:
            progress.trigger_status = liveness.trigger_status
        is_down = liveness.status is Status.UNHEALTHY and (isinstance(ping, Failure) or options.has_default_level)
        if self.level is Level.LIVENESS or is_down:
            return liveness.result()
        if liveness.cause is Cause.SHUTTING_DOWN:
            return liveness._replace(status=Status.UNHEALTHY).result()
        client = self._entry_client
        names = options.server_names if self.level is Level.DEEP else ()
        api, requests, certificates, metrics = await asyncio.gather(
            part(self._target_name, partial(self._probe_api, liveness)),
            asyncio.gather(*(part(request.url, partial(probe_request, request, client)) for request in options.requests)),
            asyncio.gather(*(part(client.name, partial(fetch_certificate, name, port, client)) for name, port in names)),
            part(self._metrics.name, self._read_metrics),
        )
        facts, findings = (TraefikFacts(), []) if isinstance(api, Failure) else api
        findings += (found for found in requests if isinstance(found, Finding))
        findings += (found.finding for found in (api, *requests, *certificates, metrics) if isinstance(found, Failure))
        now_wall_s = _time_of(ping)
        facts = replace(facts, certificates=tuple(found for found in certificates if isinstance(found, Certificate)))
        findings += expiry_findings(facts.certificates, now_wall_s, options.degraded_before_expiry, options.unhealthy_before_expiry)
        if isinstance(metrics, Metrics):
            facts, metrics_findings = self._evaluate_metrics(facts, metrics, now_wall_s)
            findings += metrics_findings
        return _conclude(self._target_name, facts, tuple(dict.fromkeys(findings)))

    # ------------------------------------------------------------ reading

    async def _ping(self, progress: Progress) -> HttpResponse:
        async with self._client.open(progress, self._headers()) as session:
            return await session.get("/ping")

    async def _probe_api(self, liveness: Finding, progress: Progress) -> FactsAndFindings:
        """Read the API. It may be off only if the entry does not ask for it, and if no router is known that may have gone with it."""
        if self._rejection is None or monotonic() >= self._retry_at_s:
            self._rejection = None
            try:
                return await self._read_api(progress)
            except ProbeFailed as error:
                if self.options.needs_api or liveness.status is not Status.HEALTHY or error.failure.finding.cause not in _REJECTIONS:
                    raise
                if await self._known_routers.compare((), time(), progress):
                    sentence = f"{error.failure.sentence}. It has worked before, so the other routers may be gone too"
                    return TraefikFacts(), [error.failure.finding._replace(sentence=sentence)]
                self._rejection = error.failure
                self._retry_at_s = monotonic() + RETRY_AFTER_S
        return TraefikFacts(), [healthy(f"{liveness.sentence}, but its API is not checked because {self._rejection.sentence}")]

    async def _read_api(self, progress: Progress) -> FactsAndFindings:
        options = self.options
        headers = self._headers()
        async with self._client.open(progress, headers) as session:
            response = await session.get("/api/overview")
            if response.status == 401 and not headers:
                raise replace(login_failure(response, session.name).failure, cause=Cause.PERMISSION_DENIED).error
            facts = TraefikFacts(parse(_OVERVIEW, response, session.name), await self._routers(session), await self._services(session))
            resolved = [router for router in facts.routers if self.level is Level.DEEP and self._uses_resolver(router)]
            entry_points = parse(_NAMES, await session.get("/api/entrypoints"), session.name) if options.entry_points or resolved else ()
        findings = list(self._findings(facts, frozenset(point.name for point in entry_points)))
        if self.level is Level.DEEP:
            findings += await self._known_routers.compare(facts.routers, time(), progress)
            findings += await self._issued.findings(names_to_test(resolved, entry_points), progress)
        return facts, findings

    def _uses_resolver(self, router: Router) -> bool:
        is_optional = matches_any(router.name, self.options.optional_routers)
        return router.tls is not None and bool(router.tls.resolver) and router.status is not State.DISABLED and not is_optional

    async def _routers(self, session: HttpSession) -> tuple[Router, ...]:
        if not self.options.routers and self.level is not Level.DEEP:
            return ()
        return (*await read_list(session, "/api/http/routers", _ROUTERS), *await read_list(session, "/api/tcp/routers", _ROUTERS))

    async def _services(self, session: HttpSession) -> tuple[Service, ...]:
        if not self.options.services and self.level is not Level.DEEP:
            return ()
        return (*await read_list(session, "/api/http/services", _SERVICES), *await read_list(session, "/api/tcp/services", _SERVICES))

    async def _read_metrics(self, progress: Progress) -> Metrics | None:
        if self.options.metrics_url is None or self.level is not Level.DEEP:
            return None
        async with self._metrics.open(progress, self._headers()) as session:
            return await read_metrics(session)

    # ------------------------------------------------------------ evaluation

    def _evaluate_metrics(self, facts: TraefikFacts, metrics: Metrics, now_wall_s: float) -> FactsAndFindings:
        """Find expiring certificates that no handshake has checked, and configuration changes that were not loaded."""
        served_serials = {certificate.serial for certificate in facts.certificates}
        others = tuple(certificate for certificate in metrics.certificates if certificate.serial not in served_serials)
        # At most degraded, because such a certificate may be left over from a name that is no longer in use.
        findings = [*expiry_findings(others, now_wall_s, self.options.degraded_before_expiry)]
        findings += reload_findings(self.options.config_files, metrics.reloaded_wall_s, now_wall_s, self.options.reload_within)
        return replace(facts, certificates=(*facts.certificates, *others), reloaded_wall_s=metrics.reloaded_wall_s), findings

    def _liveness_finding(self, ping: HttpResponse) -> Finding:
        name = self._target_name
        if _is_draining(ping, self.options.terminating_status):
            return degraded(Cause.SHUTTING_DOWN, f"{name} is draining connections before it shuts down")
        if ping.status == 200 and ping.text.strip() == "OK":
            return healthy(f"{name} is responding")
        if ping.status == 404:  # Traefik also returns 404 until it has read its first configuration
            remedy = "Enable it (`ping: {}`) or use the URL of its entry point"
            return unknown(Cause.ENDPOINT_NOT_FOUND, f"{name} does not serve /ping at this URL, or is still starting. {remedy}")
        if ping.status in {401, 403}:
            return login_failure(ping, name).failure.finding
        body = clean(ping.text, 80)
        return unhealthy(Cause.UNEXPECTED_STATUS, f"{name} returned HTTP {ping.status} for /ping{f': {body}' if body else ''}")

    def _findings(self, facts: TraefikFacts, entry_points: frozenset[str]) -> Iterator[Finding]:
        options = self.options
        for name in options.entry_points:
            if name not in entry_points:
                yield unhealthy(Cause.NOT_FOUND, f"entry point {name} does not exist")
        for name in options.routers:
            yield from entry_findings("router", name, entries_named(facts.routers, name))
        for name in options.services:
            services = entries_named(facts.services, name)
            yield from entry_findings("service", name, services)
            for service in services:
                if isinstance(service, Service):
                    yield from server_findings(service, must_serve=True)
                    yield from forwarding_findings(service, final_services(service, facts.services))
        if self.level is Level.DEEP:
            yield from self._deep_findings(facts)

    def _deep_findings(self, facts: TraefikFacts) -> Iterator[Finding]:
        required = {service.name for name in self.options.services for service in entries_named(facts.services, name)}
        for service in facts.services:
            if service.name not in required:
                yield from server_findings(service, must_serve=False)
        if facts.overview and facts.overview.errors:
            yield degraded(Cause.CONFIGURATION_ERROR, f"{facts.overview.errors} error(s) in its routers, services and middlewares")
        if facts.overview and facts.overview.warnings:
            yield degraded(Cause.CONFIGURATION_ERROR, f"{facts.overview.warnings} warning(s) in its routers, services and middlewares")


def _is_draining(ping: HttpResponse, terminating_status: int) -> bool:
    """Return whether the ping response shows that Traefik is draining connections before it shuts down.

    Traefik then responds with `terminating_status` and a body that is empty or only the reason phrase. The body distinguishes this from the
    error page of a proxy that cannot reach Traefik.
    """
    return ping.status == terminating_status and ping.text.strip() in {"", responses.get(ping.status, "")}


def _time_of(ping: HttpResponse | Failure) -> float:
    """Return the time by Traefik's clock if it is known, and otherwise by this host's."""
    if isinstance(ping, HttpResponse):
        with contextlib.suppress(ProbeFailed):
            return server_time_of(ping, "Traefik")
    return time()


def _conclude(name: str, facts: TraefikFacts, findings: Sequence[Finding]) -> Result:
    """Return a result with the worst status of the findings, and a message that lists them with the worst first."""
    if facts.overview is None:  # the finding about the API names the target
        return conclude(findings, joined(worst_first(findings)[:5]), None if facts == TraefikFacts() else facts)
    if findings:
        return conclude(findings, f"{name}: {join_some((finding.sentence for finding in worst_first(findings)), '; ')}", facts)
    unchecked = [service.name for service in facts.services if service.servers and not service.is_checked]
    caveat = f"; no health check is configured for {join_some(unchecked)}" if unchecked else ""
    http = facts.overview.http
    return Result(Status.HEALTHY, f"{name} has {http.routers.total} routers and {http.services.total} services{caveat}", facts=facts)
