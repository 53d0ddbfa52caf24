"""What can go wrong between an agent and real etcd servers. tests/contract has the contract, and test_etcd_group.py whole groups."""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from agent.coordination.coordinator import Committed, Refused
from agent.coordination.etcd import client as etcd_client
from agent.coordination.etcd import foreign_servers
from agent.coordination.etcd.client import EtcdConfig
from agent.coordination.etcd.coordinator import MAX_SESSIONS_PER_NAME, EtcdCoordinator
from agent.coordination.permissions import check_permissions
from agent.decision import lease
from agent.decision.transaction import Entry, Operation, Verb
from agent.toolkit.clock import Clock, SystemClock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.security.tls import Tls
from tests.contract.client import make_record
from tests.contract.coordinator_calls import KEY, TIMEOUT_S, begin_wait, commit, put, read_entry
from tests.lab.servers.consul.consul import free_loopback_addresses
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.etcd import VERSIONS, EtcdCluster, etcd_cluster, issue_certificates
from tests.unit.agent.node_harness import ShiftedClock

Connect = Callable[..., EtcdCoordinator]
LONG_WAIT_S = 10 * WAIT_LIMIT_S


@pytest.fixture
async def connect() -> AsyncIterator[Connect]:
    async with AsyncExitStack() as stack:

        def make(*urls: str, clock: Clock | None = None, **options: object) -> EtcdCoordinator:
            coordinator = EtcdCoordinator(EtcdConfig(urls, **options), clock or SystemClock())
            stack.push_async_callback(coordinator.close)
            return coordinator

        yield make


@pytest.fixture
def etcd() -> Iterator[EtcdCluster]:
    with etcd_cluster(servers=1) as cluster:
        yield cluster


class Proxy:
    """Passes requests on to etcd, and records their paths. `fault` applies to the next one."""

    def __init__(self, target: str, session: aiohttp.ClientSession) -> None:
        self.url = ""
        self.paths: list[str] = []
        self.fault = ""
        self._target = target
        self._session = session

    async def handle(self, request: web.Request) -> web.StreamResponse:
        fault = self.fault
        self.fault = ""
        self.paths.append(request.path)
        options = {
            "data": await request.read(),
            "headers": {name: value for name, value in request.headers.items() if name == "Authorization"},
        }
        if fault == "duplicate":
            (await self._session.post(self._target + request.path, **options)).release()
        async with self._session.request(request.method, self._target + request.path, **options) as upstream:
            if fault == "disconnect":
                request.transport.abort()
            response = web.StreamResponse(status=502 if fault == "bad gateway" else upstream.status)
            await response.prepare(request)
            async for chunk in upstream.content.iter_any():
                await response.write(chunk)
        return response


@asynccontextmanager
async def proxy_to(url: str) -> AsyncIterator[Proxy]:
    async with aiohttp.ClientSession() as session:
        proxy = Proxy(url, session)
        async with RawTestServer(proxy.handle, handler_cancellation=True) as server:
            proxy.url = str(server.make_url("")).rstrip("/")
            yield proxy


def write_count(etcd: EtcdCluster, key: str) -> int:
    return json.loads(etcd.etcdctl("get", f"quorate/{key}", "-w", "json").stdout)["kvs"][0]["version"]


async def succeeds(call: Callable) -> None:
    async def attempt() -> bool:
        try:
            await call()
        except CoordinationError:
            return False
        return True

    await eventually_async(attempt)


# ---------------------------------------------------------------------------------------------------- transactions


@pytest.mark.parametrize("fault", ["disconnect", "bad gateway"])
async def test_write_whose_response_is_lost_is_applied_once_and_reported_as_unknown(etcd, connect: Connect, fault: str) -> None:
    async with proxy_to(etcd.urls[0]) as proxy:
        coordinator = connect(proxy.url, etcd.urls[0])
        await put(coordinator, KEY, b"1")  # the next write reuses this connection
        proxy.fault = fault
        with pytest.raises(CoordinationError) as error:
            await put(coordinator, KEY, b"2")
    assert not isinstance(error.value, CoordinationRefused)
    assert write_count(etcd, KEY) == 2


async def test_conditional_write_that_is_delivered_twice_is_applied_once(etcd, connect: Connect) -> None:
    async with proxy_to(etcd.urls[0]) as proxy:
        coordinator = connect(proxy.url)
        index = await put(coordinator, KEY, b"1")
        proxy.fault = "duplicate"
        outcome = await coordinator.transact((Operation(Verb.CAS, KEY, index=index, value=b"2"),), TIMEOUT_S)
        assert isinstance(outcome, Refused)
    assert write_count(etcd, KEY) == 2


async def test_each_lease_write_takes_one_request(etcd, connect: Connect) -> None:
    async with proxy_to(etcd.urls[0]) as proxy:
        coordinator = connect(proxy.url)
        first = await coordinator.open_session("a")
        second = await coordinator.open_session("b")
        proxy.paths.clear()
        index = await commit(coordinator, *lease.bootstrap_transaction(make_record("a", 1), first, ()))
        index = await commit(coordinator, *lease.renewal_transaction(make_record("a", 1, 2), first, index))
        index = await commit(coordinator, *lease.takeover_transaction(make_record("b", 2), second, Entry(b"", index, first), ()))
        await commit(coordinator, *lease.release_transaction(make_record("b", 2, 2), second, index))
        assert len(proxy.paths) == 4


async def test_lease_key_that_was_deleted_by_hand_can_be_created_by_another_session(etcd, connect: Connect) -> None:
    coordinator = connect(*etcd.urls)
    await commit(coordinator, Operation(Verb.LOCK, KEY, session=await coordinator.open_session("a"), value=b"1"))
    etcd.etcdctl("del", f"quorate/{KEY}")
    assert (await coordinator.read("pg/", TIMEOUT_S)).entries == {}
    session = await coordinator.open_session("b")
    index = await commit(coordinator, Operation(Verb.CHECK_NOT_EXISTS, KEY), Operation(Verb.LOCK, KEY, session=session, value=b"2"))
    assert await read_entry(coordinator, KEY) == Entry(b"2", index, session)


async def test_session_is_opened_only_in_the_store_that_was_identified(etcd, connect: Connect) -> None:
    coordinator = connect(*etcd.urls)
    await coordinator.identity()
    etcd.etcdctl("put", "quorate/_identity", "another")
    with pytest.raises(CoordinationRefused):
        await coordinator.open_session("a")
    assert await coordinator.identity() == "another"
    assert await coordinator.session_is_alive(await coordinator.open_session("a"))


async def test_only_the_newest_sessions_of_a_name_are_kept(etcd, connect: Connect) -> None:
    coordinator = connect(*etcd.urls)
    other = await coordinator.open_session("other")
    sessions = [await coordinator.open_session("agent")]
    await commit(coordinator, Operation(Verb.LOCK, KEY, session=sessions[0], value=b"1"))
    sessions += [await coordinator.open_session("agent") for _ in range(MAX_SESSIONS_PER_NAME + 2)]
    alive = [session for session in (other, *sessions) if await coordinator.session_is_alive(session)]
    assert alive == [other, *sessions[-MAX_SESSIONS_PER_NAME:]]
    entry = await read_entry(coordinator, KEY)
    assert (entry.value, entry.session) == (b"1", None)


@pytest.mark.parametrize("version", VERSIONS)
async def test_write_that_fills_the_quota_is_never_reported_as_refused(connect: Connect, version: str) -> None:
    """etcd may apply that write and still return an error."""
    with etcd_cluster(version, servers=1, flags=("--quota-backend-bytes=2000000",)) as etcd:
        coordinator = connect(*etcd.urls)
        with pytest.raises(CoordinationError, match=r"docs/etcd\.md#a-full-database") as error:
            await eventually_async(lambda: fill(coordinator))
        assert not isinstance(error.value, CoordinationRefused)
        await eventually_async(coordinator.alarms)
        assert await coordinator.alarms() == {"NOSPACE"}
        assert len((await read_entry(coordinator, KEY)).value) == 100_000


async def fill(coordinator: EtcdCoordinator) -> None:
    await put(coordinator, KEY, bytes(100_000))


# ---------------------------------------------------------------------------------------------------- watches


async def test_waits_share_one_watch_and_read_once_for_each_change(etcd, connect: Connect) -> None:
    writer = connect(*etcd.urls)
    async with proxy_to(etcd.urls[0]) as proxy:
        waiter = connect(proxy.url)
        index = (await waiter.wait("pg/", await put(writer, KEY), 1.0)).index
        for _ in range(10):
            waiting = asyncio.create_task(waiter.wait("pg/", index, LONG_WAIT_S))
            await asyncio.sleep(0)
            index = await put(writer, KEY)
            assert (await asyncio.wait_for(waiting, WAIT_LIMIT_S)).index == index
        assert proxy.paths.count("/v3/watch") == 1
        assert proxy.paths.count("/v3/kv/txn") <= 10 + 4  # the first wait reads up to three times, and once more if its watch was late
        await waiter.close()


@pytest.mark.parametrize("version", VERSIONS)
async def test_wait_sees_changes_across_a_compaction_and_a_restart(connect: Connect, version: str) -> None:
    with etcd_cluster(version, servers=1) as etcd:
        waiter = connect(*etcd.urls)
        writer = connect(*etcd.urls)
        index = await put(writer, KEY, b"1")
        waiting = await begin_wait(waiter, "pg/", index)
        for _ in range(3):
            await put(writer, "other/key")
        etcd.compact()
        index = await put(writer, KEY, bytes(250_000))
        assert (await asyncio.wait_for(waiting, WAIT_LIMIT_S)).index == index

        etcd.servers[0].kill()
        etcd.servers[0].start()
        await asyncio.to_thread(etcd.wait_until_ready)
        await succeeds(lambda: put(writer, "other/key"))
        etcd.compact()  # the waiter's index is now older than any revision that etcd has
        waiting = await begin_wait(waiter, "pg/", index)
        await commit(writer, Operation(Verb.DELETE_CAS, KEY, index=index))
        after = await asyncio.wait_for(waiting, WAIT_LIMIT_S)
        assert (after.entries, after.index > index) == ({}, True)


@pytest.mark.extended
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("fault", ["kill", "freeze"])
async def test_writes_and_watches_move_to_another_server_when_the_leader_is_lost(connect: Connect, version: str, fault: str) -> None:
    with etcd_cluster(version) as etcd:
        lost = etcd.leader()
        others = [url for url in etcd.urls if url != lost.url]
        coordinator = connect(lost.url, *others)
        await coordinator.wait("pg/", await put(coordinator, KEY), 0.2)
        getattr(lost, fault)()
        await succeeds(lambda: coordinator.transact((Operation(Verb.SET, "other/key", value=b"1"),), 1.0))
        waiting = await begin_wait(coordinator, "pg/", (await coordinator.read("pg/", TIMEOUT_S)).index)
        index = await put(connect(*others), KEY, b"2")
        assert (await asyncio.wait_for(waiting, 30)).entries[KEY] == Entry(b"2", index)  # sooner than the wait's own timeout

        async def dead_hosts() -> list[str]:
            return [voter.host for voter in await coordinator.voters() if not voter.is_healthy]

        assert await eventually_async(dead_hosts) == [lost.address]


@pytest.mark.extended
@pytest.mark.parametrize("version", VERSIONS)
async def test_server_that_has_become_a_cluster_of_its_own_is_named_and_avoided(connect: Connect, version: str, monkeypatch) -> None:
    monkeypatch.setattr(foreign_servers, "MAX_WAIT_S", WAIT_LIMIT_S)
    with etcd_cluster(version, servers=2) as etcd, etcd_cluster(version, servers=1) as wiped:
        etcd.add_user("quorate", "secret", "quorate")
        etcd.enable_authentication()
        login = {"user": "quorate", "password": "secret"}
        identity = await connect(*etcd.urls, **login).identity()
        coordinator = connect(*wiped.urls, *etcd.urls, **login)
        assert await coordinator.identity() == identity
        assert await coordinator.foreign_urls() == wiped.urls
        assert set(await coordinator.servers()) == {server.address for server in etcd.servers}
        etcd.kill()
        with pytest.raises(CoordinationError):
            await put(coordinator, KEY)
        assert wiped.etcdctl("get", "--prefix", "quorate/").stdout == ""


# ---------------------------------------------------------------------------------------------------- users and TLS


@pytest.mark.parametrize("version", VERSIONS)
async def test_client_logs_in_whenever_etcd_asks_for_it(connect: Connect, version: str, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(etcd_client, "LOGIN_RETRY_S", 0.0)
    password = tmp_path / "password"
    password.write_text("first sécret\n")
    with etcd_cluster(version, servers=1) as etcd:
        coordinator = connect(*etcd.urls, user="quorate", password_file=password)
        await put(coordinator, KEY)
        assert await coordinator.is_readable_anonymously()

        etcd.add_user("quorate", "first sécret", "quorate")
        etcd.enable_authentication()
        await put(coordinator, KEY)
        assert not await coordinator.is_readable_anonymously()
        assert ([voter.is_healthy for voter in await coordinator.voters()], await coordinator.alarms()) == ([True], frozenset())

        etcd.etcdctl("user", "passwd", "quorate", "--interactive=false", stdin="second\n")
        with pytest.raises(CoordinationRefused, match="denies access to user quorate: authentication failed"):
            await put(coordinator, KEY)
        password.write_text("second\n")
        await succeeds(lambda: coordinator.read(KEY, TIMEOUT_S))
        await put(coordinator, KEY)

        etcd.etcdctl("auth", "disable")
        await succeeds(lambda: coordinator.read(KEY, TIMEOUT_S))
        await put(coordinator, KEY)
        assert write_count(etcd, KEY) == 4


async def test_refused_login_is_shared_by_all_requests(etcd, connect: Connect, monkeypatch) -> None:
    monkeypatch.setattr(etcd_client, "LOGIN_RETRY_S", LONG_WAIT_S)
    etcd.enable_authentication()
    async with proxy_to(etcd.urls[0]) as proxy:
        coordinator = connect(proxy.url, user="quorate", password="wrong password")
        for _ in range(2):
            errors = await asyncio.gather(*(coordinator.read(KEY, TIMEOUT_S) for _ in range(5)), return_exceptions=True)
            assert {(type(error), "wrong password" in str(error)) for error in errors} == {(CoordinationRefused, False)}
        assert proxy.paths.count("/v3/auth/authenticate") == 1


@pytest.mark.parametrize("version", VERSIONS)
async def test_missing_privileges_are_found_without_a_write(connect: Connect, version: str) -> None:
    with etcd_cluster(version, servers=1) as etcd:
        etcd.add_user("writer", "secret", "quorate")
        etcd.add_user("reader", "secret", "quorate", "read")
        etcd.add_user("patroni", "secret", "service")
        etcd.enable_authentication()
        revision = etcd.status(etcd.servers[0])["header"]["revision"]
        await check_permissions(connect(*etcd.urls, user="writer", password="secret"), "pg", "pg1")
        for user in ("reader", "patroni"):
            with pytest.raises(CoordinationRefused, match=f"denies access to user {user}: permission denied"):
                await check_permissions(connect(*etcd.urls, user=user, password="secret"), "pg", "pg1")
        with pytest.raises(CoordinationRefused, match="requires a user and a password"):
            await check_permissions(connect(*etcd.urls), "pg", "pg1")
        assert etcd.status(etcd.servers[0])["header"]["revision"] == revision


@pytest.mark.parametrize("version", VERSIONS)
async def test_client_certificate_is_used_and_one_that_etcd_refuses_is_explained(connect: Connect, version: str, tmp_path: Path) -> None:
    addresses = free_loopback_addresses(1)
    tls = issue_certificates(tmp_path, addresses)
    with etcd_cluster(version, tls=tls, addresses=addresses) as etcd:
        named = Tls(tls.ca, cert=tmp_path / "named.pem")
        waiter = connect(*etcd.urls, tls=named)
        waiting = await begin_wait(waiter, "pg/", await put(waiter, KEY))
        index = await put(waiter, KEY)
        assert (await asyncio.wait_for(waiting, 30)).index == index
        with pytest.raises(CoordinationError):
            await put(connect(*etcd.urls, tls=Tls(tls.ca)), KEY)
        assert not await waiter.is_readable_anonymously()

        etcd.add_user("quorate", "secret", "quorate")
        etcd.enable_authentication()
        with pytest.raises(CoordinationRefused, match="use a client certificate without a common name"):
            await put(connect(*etcd.urls, tls=named, user="quorate", password="secret"), KEY)
        unnamed = connect(*etcd.urls, tls=Tls(tls.ca, cert=tmp_path / "unnamed.pem"), user="quorate", password="secret")
        assert isinstance(await unnamed.transact((Operation(Verb.SET, KEY, value=b"1"),), TIMEOUT_S), Committed)
        assert write_count(etcd, KEY) == 3


@pytest.mark.parametrize("version", VERSIONS)
async def test_disabled_gateway_is_named(connect: Connect, version: str) -> None:
    with (
        etcd_cluster(version, servers=1, flags=("--enable-grpc-gateway=false",)) as etcd,
        pytest.raises(CoordinationRefused, match="enable-grpc-gateway: true"),
    ):
        await put(connect(*etcd.urls), KEY)


async def test_refused_certificate_is_not_fetched_again_for_every_request(connect: Connect, tmp_path: Path) -> None:
    """The handshakes would take the CPU time that failsafe mode needs just then."""
    addresses = free_loopback_addresses(1)
    tls = issue_certificates(tmp_path, ("192.0.2.1",))
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(tls.cert)
    handshakes = []
    context.sni_callback = lambda *_: handshakes.append(1)
    async with await asyncio.start_server(lambda _, writer: writer.close(), addresses[0], 2379, ssl=context):
        clock = ShiftedClock()
        coordinator = connect(f"https://{addresses[0]}:2379", tls=Tls(tls.ca), clock=clock)
        for expected in (1, 2):
            for _ in range(5):
                with pytest.raises(CoordinationError, match="set tls_server_name"):
                    await put(coordinator, KEY)
            assert len(handshakes) == expected
            clock.shift_s += 5
