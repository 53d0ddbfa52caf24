"""Check a Traefik instance.

liveness: GET /ping, which shows only that the process is alive; a draining instance is alive. readiness: Traefik is not draining, the API
lists the required entry points, routers and services, each of these services has a server that is up, and backends answer `requests`. deep:
the same for every service, no lost router, no errors or warnings, no certificate about to expire, and the configuration is loaded.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from dataclasses import replace
from http.client import responses
from pathlib import Path
from time import time
from typing import Annotated, ClassVar

import aiohttp
from pydantic import AfterValidator, Field, SecretStr, TypeAdapter, model_validator
from yarl import URL

from agent.toolkit.http_response import HttpResponse
from agent.toolkit.masking import remember, secrets_in_headers
from agent.toolkit.option_types import Duration
from agent.toolkit.text import clean
from checks.base import CheckOptions, Level, Result, Status
from checks.default_level import DefaultLevelOptions, FallbackCheck
from checks.findings import Cause, Finding, conclude, degraded, unhealthy, worst_first
from checks.http_client import BaseUrl, HttpClient, HttpSession, HttpUrl, server_time_of
from checks.network import ProbeFailed, Progress, Reason, join_some, parse_host
from checks.secret_file import at_most_one, secret_of
from checks.state_file import StatefulOptions
from checks.tls_trust import TlsCheckOptions
from checks.traefik.api import entry_findings, login_failure, parse, read_list, server_findings
from checks.traefik.clients import RequestOptions, expiry_findings, fetch_certificates, parse_server_name, probe_request
from checks.traefik.facts import MEASUREMENTS, EntryPoint, Overview, Router, Service, TraefikFacts, entries_named
from checks.traefik.known_routers import KnownRouters
from checks.traefik.metrics import read_metrics, reload_findings

_OVERVIEW = TypeAdapter(Overview)
_NAMES = TypeAdapter(tuple[EntryPoint, ...])
_ROUTERS = TypeAdapter(tuple[Router, ...])
_SERVICES = TypeAdapter(tuple[Service, ...])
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
    def server_names(self) -> tuple[tuple[str, int], ...]:
        """The name and port of each certificate to check."""
        urls = [URL(request.url) for request in self.requests if self.verify]
        implied = [(url.host or "", url.port or 443) for url in urls if url.scheme == "https"]
        return tuple(dict.fromkeys([*map(parse_server_name, self.certificates), *implied]))


class TraefikCheck(FallbackCheck[TraefikOptions]):
    """Probes one Traefik instance."""

    kind: ClassVar[str] = "traefik"
    options_model: ClassVar[type[CheckOptions]] = TraefikOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "traefik"
    default_level: ClassVar[Level] = Level.DEEP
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
        super().__init__(level, options, f"Traefik at {options.url}")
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

    def _headers(self) -> dict[str, str]:
        password = secret_of("password_file", self.options.password, self.options.password_file)
        headers: dict[str, str] = {}
        if self.options.user is not None and password is not None:
            headers["Authorization"] = aiohttp.encode_basic_auth(self.options.user, password.get_secret_value(), "utf-8")
            remember((self.options.url, self.options.user), secrets_in_headers(headers))
        return headers

    async def _probe_liveness(self, progress: Progress) -> Result:
        async with self._client.open(progress, self._headers()) as session:
            ping = await session.get("/ping")
        return self._liveness_result(ping, is_draining=_is_draining(ping, self.options.terminating_status))

    async def _probe_target(self, progress: Progress) -> Result:
        headers = self._headers()
        async with self._client.open(progress, headers) as session:
            ping = await session.get("/ping")
            is_draining = _is_draining(ping, self.options.terminating_status)
            if is_draining or self.level is Level.LIVENESS:
                return self._liveness_result(ping, is_draining=is_draining)
            response = await session.get("/api/overview")
            if response.status == 401 and not headers:
                raise replace(login_failure(response, session.name).failure, cause=Cause.PERMISSION_DENIED).error
            overview = parse(_OVERVIEW, response, session.name)
            entry_points = await self._entry_points(session)
            facts = TraefikFacts(overview, await self._routers(session), await self._services(session))
        findings = list(self._findings(facts, entry_points))
        findings += [finding async for finding in self._request_findings(progress)]
        if self.level is Level.DEEP and (self.options.server_names or self.options.metrics_url):
            now_wall_s = server_time_of(response, self._client.name)
            facts, certificate_findings = await self._check_certificates(facts, now_wall_s, progress)
            facts, metrics_findings = await self._check_metrics(facts, now_wall_s, headers, progress)
            findings += certificate_findings + metrics_findings
        if self.level is Level.DEEP:
            findings += await self._known_routers.compare(facts.routers, time(), progress)
        return _conclude(self._client.name, facts, tuple(dict.fromkeys(findings)))

    # ------------------------------------------------------------ reading

    async def _entry_points(self, session: HttpSession) -> frozenset[str]:
        if not self.options.entry_points:
            return frozenset()
        return frozenset(point.name for point in parse(_NAMES, await session.get("/api/entrypoints"), session.name))

    async def _routers(self, session: HttpSession) -> tuple[Router, ...]:
        if not self.options.routers and self.level is not Level.DEEP:
            return ()
        return (*await read_list(session, "/api/http/routers", _ROUTERS), *await read_list(session, "/api/tcp/routers", _ROUTERS))

    async def _services(self, session: HttpSession) -> tuple[Service, ...]:
        if not self.options.services and self.level is not Level.DEEP:
            return ()
        return (*await read_list(session, "/api/http/services", _SERVICES), *await read_list(session, "/api/tcp/services", _SERVICES))

    async def _request_findings(self, progress: Progress) -> AsyncIterator[Finding]:
        for request in self.options.requests:
            finding = await probe_request(request, self._entry_client, progress)
            if finding is not None:
                yield finding

    async def _check_certificates(self, facts: TraefikFacts, now_wall_s: float, progress: Progress) -> FactsAndFindings:
        """Check the expiry of the certificates that clients are served."""
        options = self.options
        certificates, findings = await fetch_certificates(options.server_names, self._entry_client, progress)
        findings += expiry_findings(certificates, now_wall_s, options.degraded_before_expiry, options.unhealthy_before_expiry)
        return replace(facts, certificates=certificates), findings

    async def _check_metrics(
        self, facts: TraefikFacts, now_wall_s: float, headers: Mapping[str, str], progress: Progress
    ) -> FactsAndFindings:
        """Check Traefik's metrics for expiring certificates, and for configuration changes that were not loaded.

        Certificates that are already in `facts`, because a handshake has checked them, are skipped.
        """
        if self.options.metrics_url is None:
            return facts, []
        try:
            async with self._metrics.open(progress, headers) as session:
                metrics = await read_metrics(session)
        except ProbeFailed as error:
            return facts, [error.failure.finding]
        served_serials = {certificate.serial for certificate in facts.certificates}
        others = tuple(certificate for certificate in metrics.certificates if certificate.serial not in served_serials)
        # At most degraded, because such a certificate may be left over from a name that is no longer in use.
        findings = [*expiry_findings(others, now_wall_s, self.options.degraded_before_expiry)]
        findings += reload_findings(self.options.config_files, metrics.reloaded_wall_s, now_wall_s, self.options.reload_within)
        return replace(facts, certificates=(*facts.certificates, *others), reloaded_wall_s=metrics.reloaded_wall_s), findings

    # ------------------------------------------------------------ evaluation

    def _liveness_result(self, ping: HttpResponse, *, is_draining: bool) -> Result:
        name = self._client.name
        if is_draining:
            report = degraded if self.level is Level.LIVENESS else unhealthy
            return report(Cause.SHUTTING_DOWN, f"{name} is draining connections before it shuts down").result()
        if ping.status == 200 and ping.text.strip() == "OK":
            return Result(Status.HEALTHY, f"{name} is responding")
        if ping.status == 404:  # Traefik also returns 404 until it has read its first configuration
            raise ProbeFailed(
                Reason.LOCAL,
                f"{name} does not serve /ping at this URL, or is still starting. Enable it (`ping: {{}}`) or use the URL of its "
                "entry point",
                Cause.ENDPOINT_NOT_FOUND,
            )
        if ping.status in {401, 403}:
            raise login_failure(ping, name)
        body = clean(ping.text, 80)
        return unhealthy(Cause.UNEXPECTED_STATUS, f"{name} returned HTTP {ping.status} for /ping{f': {body}' if body else ''}").result()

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
        if self.level is Level.DEEP:
            yield from self._deep_findings(facts)

    def _deep_findings(self, facts: TraefikFacts) -> Iterator[Finding]:
        required = {service.name for name in self.options.services for service in entries_named(facts.services, name)}
        for service in facts.services:
            if service.name not in required:
                yield from server_findings(service, must_serve=False)
        if facts.overview.errors:
            yield degraded(Cause.CONFIGURATION_ERROR, f"{facts.overview.errors} error(s) in its routers, services and middlewares")
        if facts.overview.warnings:
            yield degraded(Cause.CONFIGURATION_ERROR, f"{facts.overview.warnings} warning(s) in its routers, services and middlewares")


def _is_draining(ping: HttpResponse, terminating_status: int) -> bool:
    """Return whether the ping response shows that Traefik is draining connections before it shuts down.

    Traefik then responds with `terminating_status` and a body that is empty or only the reason phrase. The body distinguishes this from the
    error page of a proxy that cannot reach Traefik.
    """
    return ping.status == terminating_status and ping.text.strip() in {"", responses.get(ping.status, "")}


def _conclude(name: str, facts: TraefikFacts, findings: Sequence[Finding]) -> Result:
    """Return a result with the worst status of the findings, and a message that lists them with the worst first."""
    if findings:
        return conclude(findings, f"{name}: {join_some((finding.sentence for finding in worst_first(findings)), '; ')}", facts)
    unchecked = [service.name for service in facts.services if service.servers and not service.is_checked]
    caveat = f"; no health check is configured for {join_some(unchecked)}" if unchecked else ""
    http = facts.overview.http
    return Result(Status.HEALTHY, f"{name} has {http.routers.total} routers and {http.services.total} services{caveat}", facts=facts)
