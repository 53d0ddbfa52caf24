"""Tests that one set of TLS options works wherever quorate connects.

The servers have a private CA and a certificate for a different name, and they require client certificates.
"""

import asyncio
import contextlib
import json
from pathlib import Path

import pytest
import trustme
from aiohttp import web

from actions.base import ActionError, Guard
from actions.endpoint import Leader
from agent.configuration.check_kinds import build_check
from agent.configuration.loader import parse
from agent.daemon.groups import build_remote_fencer
from agent.monitoring.alertmanagers import fetch_open_alerts
from agent.node.wiring import open_coordinator
from agent.notifications.transports import build_transport
from agent.remediation.steps import execute_step
from agent.routing.endpoint_builder import build_endpoints
from agent.toolkit.clock import SystemClock
from agent.toolkit.security.tls import server_context
from checks.base import RunLog, Status
from tests.lab.servers.consul.consul import Tls, free_loopback_addresses, loopback_cluster
from tests.plugins.left_out import require_part
from tests.servers.misbehaving import refused

pytestmark = pytest.mark.extended

NAME = "server.dc1.consul"


@pytest.fixture
def tls_options(tmp_path: Path) -> dict[str, str]:
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    for side, name in (("server", NAME), ("client", "quorate")):
        issued = ca.issue_cert(name)
        issued.cert_chain_pems[0].write_to_path(tmp_path / f"{side}.pem")
        issued.private_key_pem.write_to_path(tmp_path / f"{side}.key")
    return {"ca": f"{tmp_path}/ca.pem", "cert": f"{tmp_path}/client.pem", "key": f"{tmp_path}/client.key", "tls_server_name": NAME}


HTTP_CONFIG = """\
coordination: {local: {path: /c}}
nodes: {n1: {}}
checks:
  http: {type: http, url: "https://AT/http", KEYS}
  traefik: {type: traefik, url: "https://AT/traefik", KEYS}
  docker: {type: docker, host: "tcp://AT", container: checked, KEYS}
groups:
  a:
    engine: service
    members: {n1: {}}
    service: {runs: everywhere, health: [http]}
    remote_fence: {http: {url: "https://AT/fence", KEYS}}
    follows_leader:
      - dns: {provider: powerdns, name: a, zone: example.test, url: "https://AT/powerdns", KEYS}
      - dns: {provider: cloudflare, name: b, zone: example.test, zone_id: ZONE, url: "https://AT/cloudflare", KEYS}
  b:
    engine: service
    members: {n1: {}}
    service: {runs: everywhere, health: [http]}
    remote_fence: {docker: {engine: "tcp://AT", containers: {n1: fenced}, KEYS}}
alerts: {alertmanagers: ["https://AT/alertmanager"], headers_file: HEADERS, KEYS}
remediations: {r: {matchers: [a=b], node: n1, steps: [{webhook: {url: "https://AT/step", KEYS}}]}}
notifications: {n: {webhook: {url: "https://AT/notification", KEYS}}}
""".replace("ZONE", "a" * 32)
LEADER = Leader("a", 1, "n1", "192.0.2.1", 5432)


async def test_every_http_client_honours_the_tls_options(
    tls_options: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reached: dict[str, str | None] = {}

    async def record(request: web.BaseRequest) -> web.Response:
        reached[request.path.removeprefix("/containers").split("/")[1]] = request.headers.get("Authorization")
        return web.Response(status=500)

    monkeypatch.setenv("CLOUDFLARE_API_TOKEN", "x")
    (tmp_path / "headers").write_text("Authorization: Basic YTpi\n")
    runner = web.ServerRunner(web.Server(record))
    await runner.setup()
    context = server_context(tmp_path / "server.pem", tmp_path / "server.key", tmp_path / "ca.pem")
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
    text = HTTP_CONFIG.replace("AT", f"127.0.0.1:{runner.addresses[0][1]}").replace("KEYS", json.dumps(tls_options)[1:-1])
    configuration = parse(text.replace("HEADERS", f"{tmp_path}/headers"), "f", {})
    endpoints = build_endpoints("a", configuration.groups["a"])
    checks = [build_check(entry) for entry in configuration.checks.values()]
    requests = [
        *(check.probe(30, RunLog()) for check in checks),
        *(build_remote_fencer(configuration, group.remote_fence).fence("n1", 1) for group in configuration.groups.values()),
        *(endpoint.update(LEADER, Guard()) for endpoint in endpoints),
        fetch_open_alerts(configuration.alerts, [[]]),
        execute_step(configuration.remediations["r"].steps[0], "n1", None),
        build_transport(configuration.notifications["n"], "n1").post({}),
    ]
    for request in requests:
        with contextlib.suppress(ActionError):
            await request
    await asyncio.gather(runner.cleanup(), *(client.close() for client in (*endpoints, *checks)))
    assert reached.pop("alertmanager") == "Basic YTpi"
    assert reached.keys() == {"http", "traefik", "_ping", "checked", "fence", "fenced", "powerdns", "cloudflare", "step", "notification"}


CONSUL_CONFIG = """\
coordination: {consul: {url: URLS, KEYS}}
nodes: {n1: {}}
checks: {consul: {type: consul, url: "URL"}}
groups:
  a:
    engine: service
    members: {n1: {}}
    service: {runs: everywhere, health: [consul]}
    follows_leader: [{consul_service: {name: a}}, {traefik_consul: {service: b}}, {dns: {provider: consul, name: c}}]
"""


async def test_checks_and_endpoints_reach_consul_with_the_coordinators_tls_settings(tls_options: dict[str, str], tmp_path: Path) -> None:
    (address,) = free_loopback_addresses(1)
    tls = Tls(tmp_path / "ca.pem", tmp_path / "server.pem", tmp_path / "server.key", requires_client_cert=True)
    with loopback_cluster(require_part("Consul"), servers=1, tls=tls, addresses=(address,)), refused() as closed_port:
        url = f"https://{address}:{tls.port}"
        text = CONSUL_CONFIG.replace("URLS", json.dumps([f"https://127.0.0.1:{closed_port}", url])).replace("URL", url)
        configuration = parse(text.replace("KEYS", json.dumps(tls_options)[1:-1]), "f", {})
        coordinator = await open_coordinator(configuration, SystemClock())
        assert (await coordinator.read("a/", 30)).entries == {}
        await coordinator.close()
        assert (await build_check(configuration.checks["consul"]).probe(30, RunLog())).status is Status.HEALTHY
        for endpoint in build_endpoints("a", configuration.groups["a"]):
            assert not (await endpoint.read_state(LEADER)).is_current  # at the second address
            await endpoint.update(LEADER, Guard())
            assert (await endpoint.read_state(LEADER)).is_current
            await endpoint.close()
