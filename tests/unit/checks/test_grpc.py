"""The grpc check against the reference gRPC server."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest
import trustme
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

from checks.base import Level, RunLog, Status
from checks.grpc import GrpcCheck, GrpcOptions
from tests.plugins.left_out import require_part
from tests.servers.static_http import answering_http
from tests.servers.traefik import TraefikServer


@contextmanager
def grpc_server(credentials: grpc.ServerCredentials | None = None, *, has_health: bool = True) -> Iterator[str]:
    with ThreadPoolExecutor(1) as threads:
        server = grpc.server(threads)
        if has_health:
            service = health.HealthServicer()
            service.set("shop.Orders", health_pb2.HealthCheckResponse.SERVING)
            service.set("shop.Payments", health_pb2.HealthCheckResponse.NOT_SERVING)
            service.set("shop.Search", health_pb2.HealthCheckResponse.UNKNOWN)
            health_pb2_grpc.add_HealthServicer_to_server(service, server)
        port = server.add_insecure_port("127.0.0.1:0") if credentials is None else server.add_secure_port("127.0.0.1:0", credentials)
        server.start()
        try:
            yield f"127.0.0.1:{port}"
        finally:
            server.stop(None).wait(60)


async def probe(address: str, **options: object) -> tuple[Status, tuple[str, ...]]:
    result = await GrpcCheck(Level.LIVENESS, GrpcOptions.model_validate({"address": address, **options})).probe(60, RunLog())
    return result.status, result.causes


@pytest.mark.parametrize(
    ("service", "expected"),
    [
        ("", (Status.HEALTHY, ())),
        ("shop.Orders", (Status.HEALTHY, ())),
        ("shop.Payments", (Status.UNHEALTHY, ("health_check_failed",))),
        ("shop.Search", (Status.UNHEALTHY, ("health_check_failed",))),
        ("x" * 127, (Status.UNHEALTHY, ("not_found",))),
    ],
)
async def test_only_a_serving_service_is_healthy(service: str, expected: object) -> None:
    with grpc_server() as address:
        assert await probe(address, service=service) == expected


async def test_server_without_a_health_service_is_unknown_and_a_stopped_one_unhealthy() -> None:
    with grpc_server(has_health=False) as address:
        assert await probe(address) == (Status.UNKNOWN, ("endpoint_not_found",))
    assert await probe(address) == (Status.UNHEALTHY, ("connection_refused",))


async def test_tls_certificate_is_verified(tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    certificate = authority.issue_cert("orders.example.test")
    credentials = grpc.ssl_server_credentials([(certificate.private_key_pem.bytes(), certificate.cert_chain_pems[0].bytes())])
    with grpc_server(credentials) as address:
        assert await probe(address, ca=tmp_path / "ca.pem", tls_server_name="orders.example.test") == (Status.HEALTHY, ())
        assert await probe(address, ca=tmp_path / "ca.pem") == (Status.UNHEALTHY, ("certificate_invalid",))
        assert await probe(address) == (Status.UNHEALTHY, ("connection_closed",))


async def test_http_1_server_is_unhealthy() -> None:
    async with answering_http(200, "ok") as url:
        status, _ = await probe(url.split("/")[2])
    assert status is Status.UNHEALTHY


@pytest.mark.extended
async def test_proxy_without_a_route_is_unknown() -> None:
    with TraefikServer(require_part("Traefik"), "") as traefik:
        traefik.start()
        assert await probe(f"127.0.0.1:{traefik.web_port}") == (Status.UNKNOWN, ("endpoint_not_found",))
