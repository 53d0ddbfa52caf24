"""Fixtures shared by the integration tests."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.servers.browser import Browser
from tests.servers.kubernetes import KubernetesServer
from tests.servers.redis_member import RedisMember


@pytest.fixture(scope="session")
def redis_binary(request: pytest.FixtureRequest) -> Path:
    """Return the Redis binary, or the binary that a test marked with ON_BOTH selects."""
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    return require_part(getattr(request, "param", "Redis"))


@pytest.fixture
def redis1(redis_binary: Path) -> Iterator[RedisMember]:
    with RedisMember(redis_binary, "n1") as member:
        yield member


@pytest.fixture
def redis2(redis_binary: Path) -> Iterator[RedisMember]:
    with RedisMember(redis_binary, "n2") as member:
        yield member


@pytest.fixture(scope="session")
def kubernetes_cluster() -> Iterator[KubernetesServer]:
    """Provide one Kubernetes API server for all tests of this worker."""
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    with KubernetesServer(require_part("Kubernetes")) as server:
        server.start()
        yield server


@pytest.fixture
def kubernetes(kubernetes_cluster: KubernetesServer) -> KubernetesServer:
    """Return the shared Kubernetes API server with all nodes and pods deleted."""
    kubernetes_cluster.clear()
    return kubernetes_cluster


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    with Browser(require_part("Chromium")) as chromium:
        yield chromium
