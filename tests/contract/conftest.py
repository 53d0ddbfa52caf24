"""The coordinators that the contract suite runs on. To add one, add its name to FACTORIES and handle its type in client.py."""

import asyncio
import json
import re
import secrets
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.coordination.coordinator import Coordinator
from tests.contract.client import connect
from tests.lab.servers.consul.consul import Acl, ConsulCluster, loopback_cluster
from tests.plugins.left_out import require_part
from tests.servers.etcd import etcd_cluster

ROOT = Path(__file__).parents[2]


@dataclass(frozen=True, slots=True)
class CoordinatorFactory:
    """An empty store.

    `kill_session` is true if the session of a killed process ends within a second, and false if it lasts longer. `rounds` is
    the number of repetitions in the long tests; it is lower for three real servers than for a local file.
    """

    address: str
    kill_session: bool
    rounds: int


Connect = Callable[[], Awaitable[Coordinator]]
StartClient = Callable[[str, str], Awaitable[asyncio.subprocess.Process]]
FACTORIES = (
    "local",
    pytest.param("consul", marks=pytest.mark.slow),
    pytest.param("consul-with-acl", marks=[pytest.mark.slow, pytest.mark.extended]),
    pytest.param("etcd", marks=pytest.mark.slow),
    *(pytest.param(f"etcd{version}-with-user", marks=[pytest.mark.slow, pytest.mark.extended]) for version in ("", "-3.5", "-3.6")),
)
RAFT_MULTIPLIER = 3
"""These tests are not about Consul's elections, so a machine that is busy with other tests must not cause one."""
POLICY = ROOT / "config" / "consul" / "policy.hcl"


@pytest.fixture(params=FACTORIES)
def coordinator_factory(request: pytest.FixtureRequest, tmp_path: Path) -> CoordinatorFactory:
    if request.param == "local":
        return CoordinatorFactory(f"local:{tmp_path / 'store.db'}", kill_session=True, rounds=10)
    make: Callable[[], CoordinatorFactory] = request.getfixturevalue(re.sub(r"[-.]", "_", request.param))
    return make()


def _consul_factory(cluster: ConsulCluster, prefix: str, token: str | None) -> CoordinatorFactory:
    config = {"urls": cluster.urls, "prefix": prefix, "token": token}
    return CoordinatorFactory(f"consul:{json.dumps(config)}", kill_session=False, rounds=5)


@pytest.fixture(scope="module")
def consul() -> Iterator[Callable[[], CoordinatorFactory]]:
    """Three Consul servers, shared by the tests of a module, because idle servers use CPU too. Each test gets its own key prefix."""
    with loopback_cluster(require_part("Consul"), raft_multiplier=RAFT_MULTIPLIER) as cluster:
        yield lambda: _consul_factory(cluster, f"test-{secrets.token_hex(6)}", None)


@pytest.fixture(scope="module")
def consul_with_acl() -> Iterator[Callable[[], CoordinatorFactory]]:
    """Like `consul`, but with ACLs. Each test gets a token with exactly the privileges that config/consul grants to quorate."""
    with loopback_cluster(require_part("Consul"), acl=Acl(), raft_multiplier=RAFT_MULTIPLIER) as cluster:

        def make() -> CoordinatorFactory:
            prefix = f"test-{secrets.token_hex(6)}"
            return _consul_factory(cluster, prefix, cluster.create_token(POLICY.read_text().replace("quorate/", f"{prefix}/")))

        yield make


def _etcd(part: str, *, has_users: bool) -> Iterator[Callable[[], CoordinatorFactory]]:
    """Three etcd servers for the tests of a module. Each test gets its own key prefix, and with `has_users` a user for only that."""
    with etcd_cluster(part, flags=("--election-timeout=3000",)) as cluster:
        if has_users:
            cluster.enable_authentication()

        def make() -> CoordinatorFactory:
            name = f"test-{secrets.token_hex(6)}"
            config = {"urls": cluster.urls, "prefix": name}
            if has_users:
                cluster.add_user(name, "secret", name)
                config |= {"user": name, "password": "secret"}
            return CoordinatorFactory(f"etcd:{json.dumps(config)}", kill_session=False, rounds=5)

        yield make


@pytest.fixture(scope="module")
def etcd() -> Iterator[Callable[[], CoordinatorFactory]]:
    yield from _etcd("etcd", has_users=False)


@pytest.fixture(scope="module")
def etcd_with_user() -> Iterator[Callable[[], CoordinatorFactory]]:
    yield from _etcd("etcd", has_users=True)


@pytest.fixture(scope="module")
def etcd_3_5_with_user() -> Iterator[Callable[[], CoordinatorFactory]]:
    yield from _etcd("etcd 3.5", has_users=True)


@pytest.fixture(scope="module")
def etcd_3_6_with_user() -> Iterator[Callable[[], CoordinatorFactory]]:
    yield from _etcd("etcd 3.6", has_users=True)


@pytest.fixture
async def connect_client(coordinator_factory: CoordinatorFactory) -> AsyncIterator[Connect]:
    """A function that creates clients of the store in this process. They are closed after the test."""
    async with AsyncExitStack() as stack:

        async def make() -> Coordinator:
            coordinator = await connect(coordinator_factory.address)
            stack.push_async_callback(coordinator.close)
            return coordinator

        yield make


@pytest.fixture
async def coordinator(connect_client: Connect) -> Coordinator:
    return await connect_client()


@pytest.fixture
async def start_client(coordinator_factory: CoordinatorFactory) -> AsyncIterator[StartClient]:
    """A function that starts client.py processes on the same store. Those still running after the test are killed."""
    started: list[asyncio.subprocess.Process] = []

    async def start(task: str, argument: str) -> asyncio.subprocess.Process:
        pipe = asyncio.subprocess.PIPE
        command = (sys.executable, "-m", "tests.contract.client", coordinator_factory.address, task, argument)
        process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, cwd=ROOT)
        started.append(process)
        return process

    yield start
    for process in started:
        if process.returncode is None:
            process.kill()
        await process.communicate()
