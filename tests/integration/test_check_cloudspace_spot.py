"""Tests of the cloudspace check with a fake Spot provider and a real cluster: each distinct state, and provider failures."""

from __future__ import annotations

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
from tests.servers.http_answers import answering_http
from tests.servers.kubernetes import READER, KubernetesServer
from tests.servers.spot import HALF, HANGS, ORGANISATION, REFRESH_TOKEN, Spot, ago, spot

pytestmark = pytest.mark.slow
POOL = "3f6d1c1e-0b52-4c39-9a57-6c1f0e5a7b01"
LABEL = "nodepool.ngpc.rxt.io/name"
WON = {"bidStatus": "Fulfilled", "wonCount": 3}


class Scene:
    """A provider, a cluster and a service, with one check that a test can run repeatedly."""

    def __init__(self, provider: Spot, kubernetes: KubernetesServer, service: str, folder: Path) -> None:
        self.spot = provider
        self.kubernetes = kubernetes
        self.folder = folder
        login = {"token": REFRESH_TOKEN, "ask_every": 0.000001, "api_url": provider.url, "login_url": provider.url}
        self.provider: dict[str, object] = {"type": "spot", "organisation": ORGANISATION, "pools": {"runners": POOL}, **login}
        self.options: dict[str, object] = {"url": kubernetes.url, "ca": str(kubernetes.ca_file), "token": READER, "service_url": service}
        self._check: CloudspaceCheck | None = None

    @property
    def check(self) -> CloudspaceCheck:
        if self._check is None:
            given = {"cloudspace": "alpha-east", "provider": self.provider, **self.options}
            self._check = CloudspaceCheck(Level.READINESS, CloudspaceOptions.model_validate(given))
        return self._check

    async def look(self, timeout_s: float = 10.0) -> Result:
        result = await self.check.probe(timeout_s, RunLog())
        assert "hunter2" not in repr(result)
        return result

    def nodes(self, count: int) -> None:
        for number in range(count):
            self.node(number)

    def node(self, number: int, **more: object) -> None:
        self.kubernetes.add_node(f"node-{number}", POOL, label=LABEL, **more)  # type: ignore[arg-type]  # passed on to add_node

    def lose(self, *, cluster: bool = False, service: bool = False) -> None:
        """Point the cluster URL or the service URL at a closed port."""
        self.options |= {"url": "https://127.0.0.1:1"} if cluster else {}
        self.options |= {"service_url": "http://127.0.0.1:1/healthz"} if service else {}


@pytest.fixture
async def scene(kubernetes: KubernetesServer, tmp_path: Path) -> AsyncIterator[Scene]:
    async with AsyncExitStack() as stack:
        provider = await stack.enter_async_context(spot())
        service = await stack.enter_async_context(answering_http(200))
        yield Scene(provider, kubernetes, service, tmp_path)


async def all_good(scene: Scene) -> None:
    scene.spot.put()
    scene.spot.put_pool(POOL, **WON)
    scene.spot.put_pool("of-another", cloudspace="alpha-central", **WON)
    scene.nodes(3)


async def being_built(scene: Scene) -> None:
    scene.spot.put("Provisioning", minutes=12, was_ready=False, reason="ServerConfiguring")
    scene.spot.put_pool(POOL, minutes=12, **WON)


async def build_stuck(scene: Scene) -> None:
    scene.spot.put("Provisioning", minutes=95, was_ready=False, reason="ServerConfiguring")
    scene.spot.put_pool(POOL, minutes=95, **WON)


async def won_but_no_node(scene: Scene) -> None:
    scene.spot.put()
    scene.spot.put_pool(POOL, minutes=70, **WON)


async def partial_win(scene: Scene) -> None:
    scene.spot.put()
    scene.spot.put_pool(POOL, bidStatus="Partial", wonCount=1)
    scene.nodes(1)


async def bid_lost(scene: Scene) -> None:
    scene.spot.put("No Winning Bids")
    scene.spot.put_pool(POOL, bidStatus="Lost")


async def bid_undecided(scene: Scene) -> None:
    scene.spot.put()
    scene.spot.put_pool(POOL, minutes=8)


async def preemption_notice(scene: Scene) -> None:
    await all_good(scene)
    server = {"serverName": "node-1", "IP": "192.0.2.12", "state": "Ready"}
    scene.spot.put(assignedServers={"b2e1": server})
    notices = scene.folder / "notices"
    notice = {"cloudspace": "alpha-east", "Server": "b2e1", "IP": "192.0.2.12", "Time": ago(1)}
    old = {**notice, "Server": "c3d2", "Time": ago(600)}
    notices.write_text("\n".join([json.dumps(old), "nonsense", json.dumps(notice), ""]), encoding="utf-8")
    scene.provider["notices_file"] = str(notices)


async def after_preemption(scene: Scene) -> None:
    await all_good(scene)
    assert (await scene.look()).status is Status.HEALTHY
    scene.kubernetes.remove_node("node-0")
    scene.spot.pools["spotnodepools"][0]["status"] = {"bidStatus": "Pending", "wonCount": 2}


async def scheduler_stuck(scene: Scene) -> None:
    await all_good(scene)
    scene.options["pods_wait"] = 0.5
    scene.kubernetes.scheduler.freeze()
    scene.kubernetes.add_pod("canary")

    async def is_seen() -> bool:
        return "cannot start new pods" in (await scene.look()).sentence

    await eventually_async(is_seen)


async def cluster_api_down(scene: Scene) -> None:
    await all_good(scene)
    scene.lose(cluster=True)


async def region_down(scene: Scene) -> None:
    await all_good(scene)
    scene.lose(cluster=True, service=True)


async def suspended(scene: Scene) -> None:
    scene.spot.put("Error", reason="SubscriptionSuspended")
    scene.spot.put_pool(POOL, bidStatus="SubscriptionSuspended")
    scene.lose(cluster=True, service=True)


async def upgrading(scene: Scene) -> None:
    await all_good(scene)
    scene.spot.put("Upgrading", upgradePhase="InProgress")


async def brief_error(scene: Scene) -> None:
    scene.spot.put("Error", minutes=1, was_ready=False)
    scene.spot.put_pool(POOL, minutes=1)


async def lasting_error(scene: Scene) -> None:
    scene.spot.put("Error", minutes=49, was_ready=False, reason="ClusterConfigureError")
    scene.spot.put_pool(POOL, minutes=49, **WON)
    for _ in range(2):
        assert (await scene.look()).status is Status.UNKNOWN


async def access_expired(scene: Scene) -> None:
    await all_good(scene)
    ended = int((datetime.now(UTC) - timedelta(hours=1)).timestamp())
    scene.options["token"] = f"e30.{base64.urlsafe_b64encode(json.dumps({'exp': ended}).encode()).decode().rstrip('=')}.hunter2"


async def token_revoked(scene: Scene) -> None:
    await all_good(scene)
    scene.spot.refresh_token = "another"


async def provider_failing(scene: Scene) -> None:
    await all_good(scene)
    assert (await scene.look()).status is Status.HEALTHY
    scene.spot.trouble = 503
    assert (await scene.look()).status is Status.HEALTHY, "a single failure is tolerated"
    pass_minutes(scene, 3)


def pass_minutes(scene: Scene, minutes: float) -> None:
    """Pretend that the provider has been unreachable for that many more minutes."""
    last_known = scene.check._provider
    assert last_known._unreachable_since_s is not None
    last_known._unreachable_since_s -= minutes * 60


async def not_found(scene: Scene) -> None:
    await all_good(scene)
    scene.spot.cloudspaces.clear()


async def deleting(scene: Scene) -> None:
    await all_good(scene)
    scene.spot.cloudspaces["alpha-east"]["metadata"]["deletionTimestamp"] = ago(2)


async def unfamiliar_phase(scene: Scene) -> None:
    await all_good(scene)
    scene.spot.put("Rebalancing")


async def node_lost(scene: Scene) -> None:
    scene.spot.put()
    scene.spot.put_pool(POOL, **WON)
    scene.nodes(2)
    scene.node(2, ready="Unknown", since=datetime.now(UTC) - timedelta(minutes=11))


async def provider_gone(scene: Scene) -> None:
    scene.lose(cluster=True, service=True)
    scene.provider |= {"api_url": "http://127.0.0.1:1", "login_url": "http://127.0.0.1:1"}


async def on_demand(scene: Scene) -> None:
    scene.spot.put()
    scene.spot.put_pool(POOL, desired=2, reservedStatus="Allotted", reservedCount=2)
    scene.nodes(2)


SITUATIONS: list[tuple[Callable[[Scene], Awaitable[None]], str, str]] = [
    (all_good, "healthy", "alpha-east is ready: 3 of 3 nodes"),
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
    (lasting_error, "unhealthy", "alpha-east has had no working cluster for 49 min (the provider reports ClusterConfigureError)"),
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
async def test_situation(scene: Scene, arrange: Callable[[Scene], Awaitable[None]], status: str, sentence: str) -> None:
    try:
        await arrange(scene)
        result = await scene.look()
    finally:
        scene.kubernetes.scheduler.thaw()
    around = [f"{datetime.now(UTC) + timedelta(minutes=5, seconds=shift):%H:%M}" for shift in (-2, 0)]
    said = result.sentence
    wanted = [sentence.format(in_5_min=each, a_moment=said.partition("waited ")[2].partition(" without")[0]) for each in around]
    assert (result.status, any(said.startswith(each) for each in wanted)) == (Status(status), True), said


async def test_its_pools_have_names_of_ones_own(scene: Scene) -> None:
    await all_good(scene)
    facts = (await scene.look()).facts
    assert isinstance(facts, CloudspaceFacts)
    assert facts.parts == {"runners": Status.HEALTHY}


@pytest.mark.parametrize("trouble", [429, 500, HALF, HANGS])
async def test_a_provider_that_fails_is_no_dead_region_and_is_heard_again(scene: Scene, trouble: int) -> None:
    """The state that the cluster itself reports stays available during an hour of provider failures."""
    await all_good(scene)
    assert (await scene.look()).status is Status.HEALTHY
    scene.spot.trouble = trouble
    assert (await scene.look(1.0)).status is Status.HEALTHY
    pass_minutes(scene, 60)
    result = await scene.look(1.0)
    assert (result.status, result.sentence.partition(";")[0]) == (Status.UNKNOWN, "the provider's API has been failing for 60 min")
    assert result.facts is not None
    assert result.facts.parts == {"runners": Status.HEALTHY}
    scene.spot.trouble = 0
    assert (await scene.look()).status is Status.HEALTHY


async def test_an_ended_token_is_exchanged_anew_and_a_good_one_kept(scene: Scene) -> None:
    await all_good(scene)
    for _ in range(3):
        await scene.look()
    assert scene.spot.exchanges == 1
    scene.spot.exchanges = 5  # invalidates the token that was issued
    assert (await scene.look()).status is Status.HEALTHY
    assert scene.spot.exchanges == 6


async def test_a_foreign_organisation_and_another_region(scene: Scene) -> None:
    await all_good(scene)
    scene.provider["organisation"] = "other-org"
    words = "the Spot token does not belong to an organisation other-org; it belongs to example-org"
    assert (await scene.look()).sentence == words
    elsewhere = Scene(scene.spot, scene.kubernetes, str(scene.options["service_url"]), scene.folder)
    elsewhere.options["region"] = "us-west-1"
    result = await elsewhere.look()
    assert (result.status, result.sentence) == (
        Status.UNKNOWN,
        "alpha-east is in region us-east-iad-1, not us-west-1; correct `region`",
    )


async def test_a_provider_is_not_asked_at_every_run(scene: Scene) -> None:
    await all_good(scene)
    scene.provider["ask_every"] = 60.0
    for _ in range(4):
        assert (await scene.look()).status is Status.HEALTHY
    assert scene.spot.asked.count("/oauth/token") == 1
    assert len([path for path in scene.spot.asked if path.endswith("/cloudspaces/alpha-east")]) == 1
