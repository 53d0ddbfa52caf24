"""Tests of the cloudspace check with a fake Spot provider and a real cluster: each distinct state, and provider failures."""

import base64
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.cloudspace.check import CloudspaceCheck, CloudspaceOptions
from checks.cloudspace.facts import CloudspaceFacts
from tests.polling import eventually_async
from tests.servers.kubernetes import READER, KubernetesServer
from tests.servers.spot import HANGS, ORGANISATION, REFRESH_TOKEN, TRUNCATED, Spot, ago, spot
from tests.servers.static_http import answering_http

pytestmark = [pytest.mark.slow, pytest.mark.extended]
POOL = "3f6d1c1e-0b52-4c39-9a57-6c1f0e5a7b01"
LABEL = "nodepool.ngpc.rxt.io/name"
WON = {"bidStatus": "Fulfilled", "wonCount": 3}


class Environment:
    """A provider, a cluster and a service, with one check that a test can run repeatedly."""

    def __init__(self, provider: Spot, kubernetes: KubernetesServer, service: str, directory: Path) -> None:
        self.spot = provider
        self.kubernetes = kubernetes
        self.directory = directory
        login = {"token": REFRESH_TOKEN, "ask_every": 0.000001, "api_url": provider.url, "login_url": provider.url}
        self.provider: dict[str, object] = {"type": "spot", "organisation": ORGANISATION, "pools": {"runners": POOL}, **login}
        self.options: dict[str, object] = {"url": kubernetes.url, "ca": str(kubernetes.ca_file), "token": READER, "service_url": service}
        self._check: CloudspaceCheck | None = None

    @property
    def check(self) -> CloudspaceCheck:
        if self._check is None:
            settings = {"cloudspace": "alpha-east", "provider": self.provider, **self.options}
            self._check = CloudspaceCheck(Level.READINESS, CloudspaceOptions.model_validate(settings))
        return self._check

    async def probe(self, timeout_s: float = 10.0) -> Result:
        result = await self.check.probe(timeout_s, RunLog())
        assert "hunter2" not in repr(result)
        return result

    def add_nodes(self, count: int) -> None:
        for number in range(count):
            self.add_node(number)

    def add_node(self, number: int, **options: object) -> None:
        self.kubernetes.add_node(f"node-{number}", POOL, label=LABEL, **options)  # type: ignore[arg-type]  # passed on to add_node

    def make_unreachable(self, *, cluster: bool = False, service: bool = False) -> None:
        """Point the cluster URL or the service URL at a closed port."""
        self.options |= {"url": "https://127.0.0.1:1"} if cluster else {}
        self.options |= {"service_url": "http://127.0.0.1:1/healthz"} if service else {}


@pytest.fixture
async def env(kubernetes: KubernetesServer, tmp_path: Path) -> AsyncIterator[Environment]:
    async with AsyncExitStack() as stack:
        provider = await stack.enter_async_context(spot())
        service = await stack.enter_async_context(answering_http(200))
        yield Environment(provider, kubernetes, service, tmp_path)


async def all_healthy(env: Environment) -> None:
    env.spot.put()
    env.spot.put_pool(POOL, **WON)
    env.spot.put_pool("of-another", cloudspace="alpha-central", **WON)
    env.add_nodes(3)


async def being_built(env: Environment) -> None:
    env.spot.put("Provisioning", minutes=12, was_ready=False, reason="ServerConfiguring")
    env.spot.put_pool(POOL, minutes=12, **WON)


async def build_stuck(env: Environment) -> None:
    env.spot.put("Provisioning", minutes=95, was_ready=False, reason="ServerConfiguring")
    env.spot.put_pool(POOL, minutes=95, **WON)


async def won_but_no_node(env: Environment) -> None:
    env.spot.put()
    env.spot.put_pool(POOL, minutes=70, **WON)


async def partial_win(env: Environment) -> None:
    env.spot.put()
    env.spot.put_pool(POOL, bidStatus="Partial", wonCount=1)
    env.add_nodes(1)


async def bid_lost(env: Environment) -> None:
    env.spot.put("No Winning Bids")
    env.spot.put_pool(POOL, bidStatus="Lost")


async def bid_undecided(env: Environment) -> None:
    env.spot.put()
    env.spot.put_pool(POOL, minutes=8)


async def preemption_notice(env: Environment) -> None:
    await all_healthy(env)
    server = {"serverName": "node-1", "IP": "192.0.2.12", "state": "Ready"}
    env.spot.put(assignedServers={"b2e1": server})
    notices = env.directory / "notices"
    notice = {"cloudspace": "alpha-east", "Server": "b2e1", "IP": "192.0.2.12", "Time": ago(1)}
    old = {**notice, "Server": "c3d2", "Time": ago(600)}
    notices.write_text("\n".join([json.dumps(old), "nonsense", json.dumps(notice), ""]))
    env.provider["notices_file"] = str(notices)


async def after_preemption(env: Environment) -> None:
    await all_healthy(env)
    assert (await env.probe()).status is Status.HEALTHY
    env.kubernetes.remove_node("node-0")
    env.spot.pools["spotnodepools"][0]["status"] = {"bidStatus": "Pending", "wonCount": 2}


async def scheduler_stuck(env: Environment) -> None:
    await all_healthy(env)
    env.options["pods_wait"] = 0.5
    env.kubernetes.scheduler.freeze()
    env.kubernetes.add_pod("canary")

    async def is_detected() -> bool:
        return "cannot start new pods" in (await env.probe()).sentence

    await eventually_async(is_detected)


async def cluster_api_down(env: Environment) -> None:
    await all_healthy(env)
    env.make_unreachable(cluster=True)


async def region_down(env: Environment) -> None:
    await all_healthy(env)
    env.make_unreachable(cluster=True, service=True)


async def suspended(env: Environment) -> None:
    env.spot.put("Error", reason="SubscriptionSuspended")
    env.spot.put_pool(POOL, bidStatus="SubscriptionSuspended")
    env.make_unreachable(cluster=True, service=True)


async def upgrading(env: Environment) -> None:
    await all_healthy(env)
    env.spot.put("Upgrading", upgradePhase="InProgress")


async def brief_error(env: Environment) -> None:
    env.spot.put("Error", minutes=1, was_ready=False)
    env.spot.put_pool(POOL, minutes=1)


async def persistent_error(env: Environment) -> None:
    env.spot.put("Error", minutes=49, was_ready=False, reason="ClusterConfigureError")
    env.spot.put_pool(POOL, minutes=49, **WON)
    for _ in range(2):
        assert (await env.probe()).status is Status.UNKNOWN


async def access_expired(env: Environment) -> None:
    await all_healthy(env)
    expired_s = int((datetime.now(UTC) - timedelta(hours=1)).timestamp())
    env.options["token"] = f"e30.{base64.urlsafe_b64encode(json.dumps({'exp': expired_s}).encode()).decode().rstrip('=')}.hunter2"


async def token_revoked(env: Environment) -> None:
    await all_healthy(env)
    env.spot.refresh_token = "another"


async def provider_failing(env: Environment) -> None:
    await all_healthy(env)
    assert (await env.probe()).status is Status.HEALTHY
    env.spot.fault = 503
    assert (await env.probe()).status is Status.HEALTHY, "a single failure is tolerated"
    extend_provider_outage(env, 3)


def extend_provider_outage(env: Environment, minutes: float) -> None:
    """Pretend that the provider has been unreachable for that many more minutes."""
    last_known = env.check._provider
    assert last_known._unreachable_since_s is not None
    last_known._unreachable_since_s -= minutes * 60


async def not_found(env: Environment) -> None:
    await all_healthy(env)
    env.spot.cloudspaces.clear()


async def deleting(env: Environment) -> None:
    await all_healthy(env)
    env.spot.cloudspaces["alpha-east"]["metadata"]["deletionTimestamp"] = ago(2)


async def unfamiliar_phase(env: Environment) -> None:
    await all_healthy(env)
    env.spot.put("Rebalancing")


async def node_lost(env: Environment) -> None:
    env.spot.put()
    env.spot.put_pool(POOL, **WON)
    env.add_nodes(2)
    env.add_node(2, ready="Unknown", since=datetime.now(UTC) - timedelta(minutes=11))


async def provider_gone(env: Environment) -> None:
    env.make_unreachable(cluster=True, service=True)
    env.provider |= {"api_url": "http://127.0.0.1:1", "login_url": "http://127.0.0.1:1"}


async def on_demand(env: Environment) -> None:
    env.spot.put()
    env.spot.put_pool(POOL, desired=2, reservedStatus="Allotted", reservedCount=2)
    env.add_nodes(2)


SITUATIONS: list[tuple[Callable[[Environment], Awaitable[None]], str, str]] = [
    (all_healthy, "healthy", "alpha-east is ready: 3 of 3 nodes"),
    (being_built, "unhealthy", "alpha-east is still being provisioned after 12 min (building_takes: 30 min)"),
    (
        build_stuck,
        "unhealthy",
        "alpha-east is probably stuck: it has been provisioning for 95 min although its bid was won (building_takes: 30 min)",
    ),
    (
        won_but_no_node,
        "unhealthy",
        "the provider reports alpha-east as Ready and its bid is won, but none of the 3 nodes has joined the cluster",
    ),
    (partial_win, "degraded", "alpha-east won 1 of the 3 servers it bids for"),
    (bid_lost, "unhealthy", "alpha-east has no servers: it lost the auction with a bid of $0.04 an hour"),
    (bid_undecided, "unknown", "alpha-east's new node pool has no auction result yet (8 min)"),
    (preemption_notice, "degraded", "alpha-east will lose node node-1 at about {in_5_min} UTC (the provider is reclaiming the server)"),
    (after_preemption, "degraded", "alpha-east has 2 of 3 nodes ready; a replacement usually takes 10 to 30 min"),
    (
        scheduler_stuck,
        "unhealthy",
        "alpha-east has ready nodes but cannot start new pods: pod default/canary has waited {a_moment} without being scheduled",
    ),
    (cluster_api_down, "degraded", "alpha-east's cluster API is not responding, but the service is still available"),
    (region_down, "unhealthy", "alpha-east is down: neither its cluster API nor the service responds"),
    (suspended, "unhealthy", "alpha-east was stopped because the subscription is suspended; check billing"),
    (upgrading, "degraded", "alpha-east is upgrading Kubernetes; all 3 nodes are still ready"),
    (brief_error, "unknown", "alpha-east reports an error right after creation; this often clears by itself"),
    (persistent_error, "unhealthy", "alpha-east has had no working cluster for 49 min (the provider reports ClusterConfigureError)"),
    (access_expired, "unknown", "the credentials for cluster alpha-east have expired; renew `token`"),
    (token_revoked, "unknown", "the provider rejects the Spot token; create a new one in its console"),
    (provider_failing, "unknown", "the provider's API has been failing for 3 min; last known state: ready"),
    (not_found, "unknown", "cloudspace alpha-east in example-org does not exist; check the name and the organisation"),
    (deleting, "unhealthy", "alpha-east is being deleted"),
    (unfamiliar_phase, "unknown", 'alpha-east reports the unrecognised state "Rebalancing"'),
    (node_lost, "degraded", "alpha-east has 2 of 3 nodes ready; node-2 stopped reporting 11 min ago"),
    (provider_gone, "unhealthy", "the provider itself may be down: alpha-east, its service and the provider's API are unreachable"),
    (on_demand, "healthy", "alpha-east is ready: 2 of 2 on-demand nodes"),
]


@pytest.mark.parametrize(
    ("arrange", "status", "sentence"), SITUATIONS, ids=[f"{n:02}-{row[0].__name__}" for n, row in enumerate(SITUATIONS, 1)]
)
async def test_each_provider_and_cluster_state_has_its_status_and_message(
    env: Environment, arrange: Callable[[Environment], Awaitable[None]], status: str, sentence: str
) -> None:
    try:
        await arrange(env)
        result = await env.probe()
    finally:
        env.kubernetes.scheduler.thaw()
    expected_times = [f"{datetime.now(UTC) + timedelta(minutes=5, seconds=shift):%H:%M}" for shift in (-2, 0)]
    message = result.sentence
    expected = [
        sentence.format(in_5_min=candidate, a_moment=message.partition("waited ")[2].partition(" without")[0])
        for candidate in expected_times
    ]
    assert (result.status, any(message.startswith(candidate) for candidate in expected)) == (Status(status), True), message


async def test_pools_are_reported_under_their_configured_names(env: Environment) -> None:
    await all_healthy(env)
    facts = (await env.probe()).facts
    assert isinstance(facts, CloudspaceFacts)
    assert facts.parts == {"runners": Status.HEALTHY}


@pytest.mark.parametrize("failure", [429, 500, TRUNCATED, HANGS])
async def test_failing_provider_is_not_a_region_outage_and_recovers(env: Environment, failure: int) -> None:
    """The state that the cluster itself reports stays available during an hour of provider failures."""
    await all_healthy(env)
    assert (await env.probe()).status is Status.HEALTHY
    env.spot.fault = failure
    assert (await env.probe(1.0)).status is Status.HEALTHY
    extend_provider_outage(env, 60)
    result = await env.probe(1.0)
    assert (result.status, result.sentence.partition(";")[0]) == (Status.UNKNOWN, "the provider's API has been failing for 60 min")
    assert result.facts is not None
    assert result.facts.parts == {"runners": Status.HEALTHY}
    env.spot.fault = 0
    assert (await env.probe()).status is Status.HEALTHY


async def test_access_token_is_reused_until_it_is_rejected(env: Environment) -> None:
    await all_healthy(env)
    for _ in range(3):
        await env.probe()
    assert env.spot.exchanges == 1
    env.spot.exchanges = 5  # invalidates the token that was issued
    assert (await env.probe()).status is Status.HEALTHY
    assert env.spot.exchanges == 6


async def test_wrong_organisation_or_region_is_reported(env: Environment) -> None:
    await all_healthy(env)
    env.provider["organisation"] = "other-org"
    message = "the Spot token does not belong to an organisation other-org; it belongs to example-org"
    assert (await env.probe()).sentence == message
    elsewhere = Environment(env.spot, env.kubernetes, str(env.options["service_url"]), env.directory)
    elsewhere.options["region"] = "us-west-1"
    result = await elsewhere.probe()
    assert (result.status, result.sentence) == (
        Status.UNKNOWN,
        "alpha-east is in region us-east-iad-1, not us-west-1; correct `region`",
    )


async def test_provider_is_not_queried_on_every_run(env: Environment) -> None:
    await all_healthy(env)
    env.provider["ask_every"] = 60.0
    for _ in range(4):
        assert (await env.probe()).status is Status.HEALTHY
    assert env.spot.requested_paths.count("/oauth/token") == 1
    assert len([path for path in env.spot.requested_paths if path.endswith("/cloudspaces/alpha-east")]) == 1


async def test_lost_bid_beside_another_pool_is_named_first(env: Environment) -> None:
    await all_healthy(env)
    assert (await env.probe()).status is Status.HEALTHY
    env.spot.put_pool("cheap", bidStatus="Lost", wonCount=0)
    beside_nodes = await env.probe()
    for number in range(3):
        env.kubernetes.remove_node(f"node-{number}")
    without_nodes = await env.probe()
    assert (beside_nodes.causes, without_nodes.causes) == (("bid_lost", "too_few_nodes"), ("no_ready_nodes", "bid_lost"))
    for result in (beside_nodes, without_nodes):
        assert result.sentence.startswith("pool cheap of alpha-east has lost its bid")
        assert "replacement" not in result.sentence
