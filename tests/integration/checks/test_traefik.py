"""Tests of the traefik check with a real Traefik: working, refusing and unchecked backends, with and without TLS."""

import base64
import json
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest
import trustme

from agent.configuration.loader import parse
from agent.monitoring.catalogue import catalogue_of
from checks.base import Level, Result, RunLog, Status
from checks.traefik.check import TraefikCheck, TraefikOptions
from checks.traefik.facts import TraefikFacts
from tests.integration.checks.test_measurements import build_configured_check, run_check
from tests.polling import eventually_async
from tests.servers.misbehaving import answering
from tests.servers.traefik import TraefikServer

pytestmark = pytest.mark.extended

TIMEOUT_S = 5.0


class _OkHandler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 (the base class names it so)
        """Suppress request logging."""


@contextmanager
def backend() -> Iterator[str]:
    """Run an HTTP server that always returns 200, and yield its URL."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), _OkHandler)
    thread = Thread(target=server.serve_forever, daemon=True)
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_address[1]}"
    finally:
        server.shutdown()
        server.server_close()
        thread.join(5)


def dynamic_config(*servers: str, extra_routers: str = "") -> str:
    listed = ", ".join(f'{{url: "{server}"}}' for server in servers)
    return f"""
http:
  routers:
    web: {{rule: "Host(`web.example.test`)", service: web, entryPoints: [web]}}
    {extra_routers}
  services:
    web: {{loadBalancer: {{healthCheck: {{path: /, interval: 200ms, timeout: 100ms}}, servers: [{listed}]}}}}
"""


DEAD_BACKEND = "http://127.0.0.1:1"


@pytest.fixture(scope="session")
def traefik_binary() -> Path:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    return require_part("Traefik")


@pytest.fixture
def traefik(traefik_binary: Path) -> Iterator[TraefikServer]:
    """Provide a Traefik with an empty configuration, for this test alone."""
    with TraefikServer(traefik_binary, "http: {}\n") as server:
        server.start()
        yield server


async def probe(server: TraefikServer | str, level: Level = Level.READINESS, timeout_s: float = TIMEOUT_S, **options: object) -> Result:
    url = server if isinstance(server, str) else server.url
    check = TraefikCheck(level, TraefikOptions.model_validate({"url": url, **options}))
    result = await check.probe(timeout_s, RunLog())
    await check.close()
    assert "hunter2" not in repr(result)
    return result


async def wait_for_status(server: TraefikServer, level: Level, status: Status, text: str, **options: object) -> Result:
    """Return the first result with this status and text. Traefik needs a moment to load its file and check its backends."""
    last: list[Result] = []

    async def matches() -> bool:
        last[:] = [await probe(server, level, **options)]
        return last[0].status is status and text in last[0].sentence

    try:
        await eventually_async(matches, 20.0)
    except AssertionError:
        pytest.fail(f"the last result was {last}")
    return last[0]


async def test_traefik_with_all_servers_up_is_healthy_at_every_level(traefik: TraefikServer) -> None:
    with backend() as first, backend() as second:
        traefik.change(dynamic_config(first, second))
        required = {"services": ["web@file"], "routers": ["web"], "entry_points": ["web"]}
        ready = await wait_for_status(traefik, Level.READINESS, Status.HEALTHY, "routers and", **required)
        deep = await wait_for_status(traefik, Level.DEEP, Status.HEALTHY, "routers and", **required)
        alive = await probe(traefik, Level.LIVENESS)
    assert alive.sentence == f"Traefik at {traefik.url} is responding"
    assert isinstance(ready.facts, TraefikFacts)
    assert [service.name for service in ready.facts.services if service.name.endswith("@file")] == ["web@file"]
    assert isinstance(deep.facts, TraefikFacts)
    assert deep.facts.overview.http.routers.errors == 0


async def test_some_servers_down_is_degraded_and_all_is_unhealthy(traefik: TraefikServer) -> None:
    with backend() as first:
        traefik.change(dynamic_config(first, DEAD_BACKEND))
        await wait_for_status(
            traefik, Level.READINESS, Status.DEGRADED, "1 of 2 servers of service web@file are DOWN: " + DEAD_BACKEND, services=["web"]
        )
        await wait_for_status(traefik, Level.DEEP, Status.DEGRADED, "1 of 2 servers of service web@file are DOWN")
    await wait_for_status(traefik, Level.READINESS, Status.UNHEALTHY, "all 2 server(s) of service web@file are DOWN", services=["web@file"])
    await wait_for_status(traefik, Level.DEEP, Status.UNHEALTHY, "all 2 server(s) of service web@file are DOWN")
    without_services = await probe(traefik, Level.READINESS)
    assert without_services.status is Status.HEALTHY


async def test_missing_service_router_or_entry_point_is_unhealthy(traefik: TraefikServer) -> None:
    assert (await probe(traefik, services=["web@file"])).sentence.endswith("service web@file does not exist")
    assert (await probe(traefik, routers=["web"])).sentence.endswith("router web does not exist")
    both = await probe(traefik, entry_points=["web", "websecure"], routers=["x"])
    assert both.status is Status.UNHEALTHY
    assert both.sentence.endswith("entry point websecure does not exist; router x does not exist")
    without_metrics = await probe(traefik, Level.DEEP, metrics_url=f"{traefik.url}/metrics")
    assert without_metrics.status is Status.UNKNOWN
    assert f"there are no metrics at {traefik.url}/metrics. Enable them" in without_metrics.sentence


async def test_router_with_an_error_is_reported_by_name_and_in_the_error_count(traefik: TraefikServer) -> None:
    traefik.change(dynamic_config(DEAD_BACKEND, extra_routers='bad: {rule: "Host(`b.example.test`)", service: nowhere}'))
    result = await wait_for_status(traefik, Level.READINESS, Status.UNHEALTHY, "router bad@file is disabled", routers=["bad"])
    assert "does not exist" in result.sentence
    assert "1 error(s)" in (await probe(traefik, Level.DEEP)).sentence


async def test_service_without_a_health_check_is_mentioned(traefik: TraefikServer) -> None:
    traefik.change(f'http: {{services: {{plain: {{loadBalancer: {{servers: [{{url: "{DEAD_BACKEND}"}}]}}}}}}}}\n')
    result = await wait_for_status(traefik, Level.READINESS, Status.HEALTHY, "no health check is configured for", services=["plain"])
    assert "plain@file" in result.sentence


async def test_services_beyond_the_first_api_page_are_found(traefik: TraefikServer) -> None:
    services = ", ".join(f's{number:03}: {{loadBalancer: {{servers: [{{url: "{DEAD_BACKEND}"}}]}}}}' for number in range(150))
    traefik.change(f"http: {{services: {{{services}}}}}\n")
    await wait_for_status(traefik, Level.READINESS, Status.HEALTHY, "no health check", services=["s000", "s149@file"])


async def test_check_finds_a_tcp_service_by_name(traefik: TraefikServer) -> None:
    traefik.change('tcp: {services: {pg: {loadBalancer: {servers: [{address: "127.0.0.1:1"}]}}}}\n')
    await wait_for_status(traefik, Level.READINESS, Status.HEALTHY, "", services=["pg@file"])


async def test_disabled_api_or_ping_is_unknown(traefik_binary: Path) -> None:
    with TraefikServer(traefik_binary, "http: {}\n", insecure_api=False, ping=False) as server:
        server.start()
        api = await probe(server)
        ping = await probe(server, Level.LIVENESS)
    assert (api.status, "does not serve its API" in api.sentence) == (Status.UNKNOWN, True)
    assert (ping.status, "does not serve /ping" in ping.sentence) == (Status.UNKNOWN, True)


async def test_check_logs_in_with_basic_auth_and_reports_unknown_for_a_wrong_password(traefik_binary: Path) -> None:
    hashed = "quorate:{SHA}" + base64.b64encode(__import__("hashlib").sha1(b"hunter2", usedforsecurity=False).digest()).decode()
    config_with_auth = f"""
http:
  routers:
    api: {{rule: "PathPrefix(`/api`)", service: api@internal, entryPoints: [traefik], middlewares: [login]}}
  middlewares:
    login: {{basicAuth: {{users: ["{hashed}"]}}}}
"""
    with TraefikServer(traefik_binary, config_with_auth, "--api=true", insecure_api=False) as server:
        server.start()
        await wait_for_status(server, Level.READINESS, Status.HEALTHY, "", user="quorate", password="hunter2")
        wrong = await probe(server, user="quorate", password="wrong")
        missing = await probe(server)
    for result in (wrong, missing):
        assert (result.status, result.sentence.endswith("rejected the login: wrong or missing password")) == (Status.UNKNOWN, True)


async def test_draining_traefik_is_not_ready_and_a_frozen_one_is_unhealthy(traefik_binary: Path) -> None:
    with TraefikServer(traefik_binary, "http: {}\n", "--entrypoints.traefik.transport.lifecycle.requestacceptgracetimeout=30s") as server:
        server.start()
        server.ask_to_stop()
        await wait_for_status(server, Level.LIVENESS, Status.DEGRADED, "is draining")
        for level in (Level.READINESS, Level.DEEP):
            draining = await probe(server, level)
            assert (draining.status, "is draining" in draining.sentence) == (Status.UNHEALTHY, True)
        server.freeze()
        for level in Level:
            frozen = await probe(server, level, 0.3)
            assert frozen.status is Status.UNHEALTHY
            assert "accepted the connection but did not respond within 0.3 s" in frozen.sentence


@pytest.fixture(scope="module")
def traefik_with_metrics(traefik_binary: Path) -> Iterator[TraefikServer]:
    """Provide one Traefik with metrics for the request and metrics tests. Each test sets its own configuration."""
    with TraefikServer(traefik_binary, "http: {}\n", "--metrics.prometheus=true") as server:
        server.start()
        yield server


class CertificateIssuer:
    """Issues certificates from a CA that only the check trusts, and returns their entries for Traefik's configuration."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._authority = trustme.CA()
        self.ca = directory / "ca.pem"
        self._authority.cert_pem.write_to_path(self.ca)

    def issue(self, name: str, lifetime: timedelta) -> str:
        issued = self._authority.issue_cert(name, not_after=datetime.now(UTC) + lifetime)
        file = self._directory / f"{name}-{lifetime.days}.pem"
        issued.private_key_and_cert_chain_pem.write_to_path(file)
        return f"{{certFile: {file}, keyFile: {file}}}"


async def test_responses_generated_by_traefik_itself_do_not_count_as_success(traefik_with_metrics: TraefikServer, tmp_path: Path) -> None:
    issuer = CertificateIssuer(tmp_path)

    def request_options(host: str, scheme: str = "http", **extra: object) -> dict[str, object]:
        return {"ca": str(issuer.ca), "requests": [{"url": f"{scheme}://{host}.example.test:{traefik_with_metrics.web_port}/", **extra}]}

    with backend() as backend_url:
        traefik_with_metrics.change(f"""
http:
  routers:
    web: {{rule: "Host(`web.example.test`)", service: web}}
    safe: {{rule: "Host(`safe.example.test`) || Host(`bare.example.test`)", service: web, tls: {{}}}}
    strict: {{rule: "Host(`strict.example.test`)", service: web, tls: {{options: strict}}}}
    dead: {{rule: "Host(`dead.example.test`)", service: dead}}
    empty: {{rule: "Host(`empty.example.test`)", service: empty}}
  services:
    web: {{loadBalancer: {{servers: [{{url: "{backend_url}"}}]}}}}
    dead: {{loadBalancer: {{servers: [{{url: "{DEAD_BACKEND}"}}]}}}}
    empty: {{loadBalancer: {{servers: []}}}}
tls:
  options: {{strict: {{sniStrict: true}}}}
  certificates: [{issuer.issue("safe.example.test", timedelta(days=90))}]
""")
        await wait_for_status(traefik_with_metrics, Level.READINESS, Status.HEALTHY, "", **request_options("safe", "https"))
        await wait_for_status(traefik_with_metrics, Level.READINESS, Status.HEALTHY, "", **request_options("web"))
        unexpected = await probe(traefik_with_metrics, **request_options("web", expect_status=204))
        default = await probe(traefik_with_metrics, **request_options("bare", "https"))
        strict = await probe(traefik_with_metrics, **request_options("strict", "https"))
        distrusted = await probe(traefik_with_metrics, **{**request_options("safe", "https"), "ca": None})
    for host, expected, text in (
        ("nobody", 404, "returned HTTP 404 from Traefik itself (no router matches)"),
        ("dead", 502, "returned HTTP 502 from Traefik itself (the service's servers are unreachable)"),
        ("empty", 503, "returned HTTP 503 from Traefik itself (no server of the service is up)"),
    ):
        result = await probe(traefik_with_metrics, **request_options(host, expect_status=expected))
        assert (result.status, text in result.sentence) == (Status.UNHEALTHY, True), result
    assert (unexpected.status, "HTTP 200, expected 204" in unexpected.sentence) == (Status.UNHEALTHY, True)
    assert default.status is Status.UNHEALTHY
    assert default.sentence.endswith("for bare.example.test, so Traefik serves its default certificate")
    assert (strict.status, "for strict.example.test, so Traefik refuses" in strict.sentence) == (Status.UNHEALTHY, True)
    assert (distrusted.status, "the certificate of safe.example.test failed verification" in distrusted.sentence) == (
        Status.UNHEALTHY,
        True,
    )


async def test_expiring_certificates_are_reported_in_advance(traefik_with_metrics: TraefikServer, tmp_path: Path) -> None:
    issuer = CertificateIssuer(tmp_path)
    lifetimes = {"old": timedelta(days=-1), "soon": timedelta(hours=30), "later": timedelta(days=9, hours=1), "long": timedelta(days=90)}
    issued = [issuer.issue(f"{name}.example.test", lifetime) for name, lifetime in lifetimes.items()]
    renewed = issuer.issue("later.example.test", timedelta(days=80))
    traefik_with_metrics.change(f"tls: {{certificates: [{', '.join(issued)}]}}\n")
    names = {name: {"ca": str(issuer.ca), "certificates": [f"{name}.example.test:{traefik_with_metrics.web_port}"]} for name in lifetimes}
    await wait_for_status(traefik_with_metrics, Level.DEEP, Status.HEALTHY, "", **names["long"])
    await wait_for_status(
        traefik_with_metrics, Level.DEEP, Status.UNHEALTHY, "the certificate of old.example.test has expired", **names["old"]
    )
    await wait_for_status(
        traefik_with_metrics, Level.DEEP, Status.UNHEALTHY, "the certificate for soon.example.test expires in 30 h", **names["soon"]
    )
    await wait_for_status(
        traefik_with_metrics, Level.DEEP, Status.DEGRADED, "the certificate for later.example.test expires in 9 days", **names["later"]
    )
    by_metrics = {**names["long"], "metrics_url": f"{traefik_with_metrics.url}/metrics"}
    loaded = await wait_for_status(traefik_with_metrics, Level.DEEP, Status.DEGRADED, "later.example.test expires in 9 days", **by_metrics)
    assert "the certificate for old.example.test has expired" in loaded.sentence
    traefik_with_metrics.change(f"tls: {{certificates: [{issued[-1]}, {renewed}]}}\n")
    await wait_for_status(traefik_with_metrics, Level.DEEP, Status.HEALTHY, "", **names["later"])
    after = await probe(traefik_with_metrics, Level.DEEP, **by_metrics)
    assert "soon.example.test" in after.sentence  # Traefik exports it until it is restarted
    assert "later.example.test" not in after.sentence


async def test_configuration_file_that_traefik_rejects_is_reported(traefik_with_metrics: TraefikServer) -> None:
    watch_options = {
        "metrics_url": f"{traefik_with_metrics.url}/metrics",
        "config_files": [str(traefik_with_metrics.dynamic_file)],
        "reload_within": "100ms",
    }
    traefik_with_metrics.change("http: {services: {one: {loadBalancer: {servers: []}}}}\n")
    await wait_for_status(traefik_with_metrics, Level.READINESS, Status.UNHEALTHY, "service one@file has no servers", services=["one"])
    text = f"{traefik_with_metrics.dynamic_file} changed (reload_within:"
    after_reload = await probe(traefik_with_metrics, Level.DEEP, **watch_options)
    assert text not in after_reload.sentence
    assert isinstance(after_reload.facts, TraefikFacts)
    next_second = time.time() + 1.1  # Traefik reports whole seconds, and a file's time lags by a tick of the kernel
    await eventually_async(lambda: time.time() >= next_second)
    traefik_with_metrics.change("http: {services: [}\n")
    await wait_for_status(traefik_with_metrics, Level.DEEP, Status.DEGRADED, text, **watch_options)
    traefik_with_metrics.change("http: {services: {two: {loadBalancer: {servers: []}}}}\n")
    await wait_for_status(traefik_with_metrics, Level.READINESS, Status.UNHEALTHY, "service two@file has no servers", services=["two"])
    assert text not in (await probe(traefik_with_metrics, Level.DEEP, **watch_options)).sentence


@pytest.mark.parametrize(
    ("body", "text"),
    [
        (b"not json", "invalid response"),
        (b"[]", "invalid response"),
        (b'{"http": {"routers": {"total": "many"}}}', "invalid response"),
    ],
)
async def test_invalid_api_response_is_unhealthy(body: bytes, text: str) -> None:
    headers = f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n".encode()
    async with answering(headers + body, after_bytes=20) as port:
        result = await probe(f"http://127.0.0.1:{port}")
    assert (result.status, text in result.sentence) == (Status.UNHEALTHY, True)


async def test_a_check_with_only_a_url_reports_a_server_that_is_down(traefik: TraefikServer) -> None:
    with backend() as working:
        traefik.change(dynamic_config(working, DEAD_BACKEND))
        await wait_for_status(traefik, Level.DEEP, Status.DEGRADED, "1 of 2 servers")
        result, values = await run_check(type="traefik", url=traefik.url)
    assert (result.status, result.causes) == (Status.DEGRADED, ("backend_down",))
    assert [values[name] for name in ("servers web@file", "servers_up web@file", "servers_down")] == [2, 1, 1]


async def test_the_default_check_notices_lost_routers_and_services(traefik: TraefikServer, tmp_path: Path) -> None:
    async def wait_for_causes(status: Status, *causes: str, **options: object) -> None:
        """Wait for this status and these causes. Each run uses a new check, as after a restart of the agent."""
        tree = {
            "state_dir": str(tmp_path),
            "coordination": {"local": {"path": str(tmp_path / "store.sqlite")}},
            "nodes": {"edge1": {"api": "127.0.0.1:8480"}},
            "checks": {"edge": {"type": "traefik", "url": traefik.url, **options}},
        }

        async def is_reached() -> bool:
            (scheduled,) = catalogue_of(parse(json.dumps(tree), "quorate.yaml", {}), "edge1")
            result = await scheduled.check.probe(TIMEOUT_S, RunLog())
            await scheduled.check.close()
            return (result.status, result.causes, result.is_alert_only) == (status, causes, bool(causes))

        await eventually_async(is_reached, what=f"{status} {causes}")

    async def serve(name: str) -> dict[str, object]:
        routers = {name: {"rule": "Host(`shop.example.test`)", "service": name}}
        traefik.change(
            json.dumps({"http": {"routers": routers, "services": {name: {"loadBalancer": {"servers": [{"url": DEAD_BACKEND}]}}}}})
        )
        await wait_for_status(traefik, Level.READINESS, Status.HEALTHY, "", routers=[name])
        await wait_for_causes(Status.HEALTHY)
        return routers

    await serve("blue")
    traefik.change(json.dumps({"http": {"routers": await serve("green")}}))
    await wait_for_causes(Status.UNHEALTHY, "configuration_error")
    for options in ({"optional_routers": ["gr*n"]}, {"forget_routers_after": "1s"}):
        await serve("green")
        traefik.change(json.dumps({"http": {"middlewares": {"unused": {"compress": {}}}}}))
        await wait_for_causes(Status.UNHEALTHY, "not_found")
        await wait_for_causes(Status.HEALTHY, **options)
        await wait_for_causes(Status.HEALTHY)


async def test_api_that_vanishes_with_its_router_hides_nothing(traefik_binary: Path) -> None:
    routers = {
        "api": {"rule": "PathPrefix(`/api`)", "service": "api@internal", "entryPoints": ["traefik"]},
        "shop": {"rule": "Path(`/ping`)", "service": "ping@internal", "entryPoints": ["web"]},
    }

    async def outcome(check: TraefikCheck) -> tuple:
        result = await check.probe(TIMEOUT_S, RunLog())
        assert result.trigger_status is Status.HEALTHY
        return result.status, *result.causes

    with TraefikServer(traefik_binary, json.dumps({"http": {"routers": routers}}), "--api=true", insecure_api=False) as server:
        server.start()
        configured = partial(build_configured_check, type="traefik", url=server.url)
        requests = [{"url": f"http://127.0.0.1:{server.web_port}/ping"}]
        await wait_for_status(server, Level.READINESS, Status.HEALTHY, "", requests=requests)
        running = configured()
        assert await outcome(running) == (Status.HEALTHY,)
        server.change(json.dumps({"http": {"middlewares": {"unused": {"compress": {}}}}}))
        await wait_for_status(server, Level.READINESS, Status.UNKNOWN, "")
        await wait_for_status(server, Level.READINESS, Status.UNHEALTHY, "", requests=requests)
        assert await outcome(running) == (Status.UNKNOWN, "endpoint_not_found")
        assert await outcome(configured()) == (Status.HEALTHY,)
        assert await outcome(configured(routers=["shop"])) == (Status.UNKNOWN, "endpoint_not_found")
        assert await outcome(configured(requests=requests)) == (Status.UNHEALTHY, "not_found")
        with socket.create_server(("127.0.0.1", 0)) as hung:
            check = configured(routers=["shop"], requests=[{"url": f"http://127.0.0.1:{hung.getsockname()[1]}/"}, *requests])
            assert await outcome(check) == (Status.UNHEALTHY, "not_found", "timeout", "endpoint_not_found")


async def test_router_whose_resolver_provides_no_certificate_is_degraded(traefik: TraefikServer, tmp_path: Path) -> None:
    names = [f"shop{number}.example.test" for number in range(7)]
    issuer = CertificateIssuer(tmp_path)
    issued = [issuer.issue(name, timedelta(days=90)) for name in names]
    rule = " || ".join(f"Host(`{name}`)" for name in names)
    http = {"routers": {"shop": {"rule": rule, "service": "ping@internal", "entryPoints": ["web"], "tls": {"certResolver": "failed"}}}}
    check = build_configured_check(type="traefik", url=traefik.url)

    async def has_causes(*causes: str) -> bool:
        return (await check.probe(TIMEOUT_S, RunLog())).causes == causes

    for certificates, causes in ((issued[:-1], ["certificate_invalid"]), (issued, [])):
        traefik.change(f"http: {json.dumps(http)}\ntls: {{certificates: [{', '.join(certificates)}]}}")
        await eventually_async(partial(has_causes, *causes))
        assert [await has_causes(*causes) for _ in range(3)] == [True] * 3


async def test_only_servers_that_receive_requests_count(traefik: TraefikServer) -> None:
    def balancer(*servers: dict) -> dict:
        return {"loadBalancer": {"healthCheck": {"path": "/", "interval": "200ms"}, "servers": servers}}

    def weighted(**weights: int) -> dict:
        return {"weighted": {"healthCheck": {}, "services": [{"name": name, "weight": weight} for name, weight in weights.items()]}}

    with backend() as url:
        cases = {
            "down": (balancer({"url": DEAD_BACKEND}), Status.UNHEALTHY),
            "up": (balancer({"url": url}), Status.HEALTHY),
            "drained": (balancer({"url": DEAD_BACKEND}, {"url": url, "weight": 0}), Status.UNHEALTHY),
            "half": (weighted(up=1, down=1), Status.DEGRADED),
            "blue": (weighted(up=1, down=0), Status.HEALTHY),
            "green": (weighted(up=0, down=1), Status.UNHEALTHY),
            "mirrored": ({"mirroring": {"service": "green@file", "mirrors": [{"name": "up"}]}}, Status.UNHEALTHY),
            "spare": ({"failover": {"service": "down", "fallback": "up"}}, Status.DEGRADED),
        }
        routers = {name: {"rule": f"Path(`/{name}`)", "service": name} for name in cases}
        traefik.change(json.dumps({"http": {"routers": routers, "services": {name: service for name, (service, _) in cases.items()}}}))
        for name, (_, status) in cases.items():
            await wait_for_status(traefik, Level.READINESS, status, "" if status is Status.HEALTHY else "DOWN", services=[name])
