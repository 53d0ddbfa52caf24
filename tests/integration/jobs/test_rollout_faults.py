"""Tests of rollouts while agents, Consul, proxies and sides fail, and of weights that an operator sets."""

import asyncio
import json
import time

import aiohttp
import pytest

from tests.polling import eventually_async, holds_async, limit_s
from tests.servers.traffic import BLUE, EDGES, GREEN, ROLLOUT, shop_behind
from tests.servers.weighted_proxies import answers

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]
QUARTER = {"blue": 75, "green": 25}
STAYS_AT_A_QUARTER = ROLLOUT | {"steps": [25, 100], "hold": "30m"}


async def start_rollout(shop, *args):
    """Start a rollout, wait until it has reached 25 % on both proxies, and return its ID."""
    _, job = await shop.rollout("--detach", *args)
    await shop.until_weights(QUARTER)
    return job["identity"]


async def wait_for_job(shop, identity, node="ops"):
    code, output, _ = await shop.run("job", "show", identity, "--follow", "--output", "json", node=node)
    return code, json.loads(output)


async def test_another_agent_finishes_the_rollout_of_a_killed_agent(tmp_path):
    async with shop_behind("haproxy", tmp_path, rollout=ROLLOUT | {"steps": [25, 100], "hold": "10s"}) as shop:
        shop.send_traffic()
        identity = await start_rollout(shop)
        await eventually_async(lambda: shop.sides["green"].requests > 20)
        runner = json.loads((await shop.run("job", "show", identity, "--output", "json"))[1])["node"]
        await shop.kill(runner)
        if runner in EDGES:  # as systemd would; a proxy without its agent ends the rollout
            shop.start(runner)
        code, job = await wait_for_job(shop, identity, "edge1")
        assert (code, shop.failures) == (0, {})
        sentences = [event["sentence"] for event in job["events"]]
        steps = [sentence.split()[1] for sentence in sentences if sentence.startswith("send ")]
        assert steps in (["25", "25", "100"], ["25", "100", "100"]), "only the interrupted step is repeated"
        await shop.until_weights(GREEN, "edge1")


@pytest.mark.timed
async def test_consul_outage_during_a_rollout_permanently_reverts_each_proxy_to_the_old_side(tmp_path):
    async with shop_behind("traefik", tmp_path, rollout=STAYS_AT_A_QUARTER) as shop:
        shop.send_traffic()
        identity = await start_rollout(shop)
        shop.consul.kill()
        stopped_s = time.monotonic()
        await shop.kill("edge2")  # after its restart it has only its local state
        shop.start("edge2")
        for node in EDGES:
            await shop.until(lambda split, node=node: {proxy.node: proxy.weights for proxy in split.proxies}[node] == BLUE, node)
        assert time.monotonic() - stopped_s < limit_s(40)
        print(f"back after {time.monotonic() - stopped_s:.1f} s")  # noqa: T201 - with -s
        assert await shop.served_by() == [{"blue"}] * 2

        requests = shop.sides["green"].requests
        await asyncio.to_thread(shop.consul.start)
        await shop.until(lambda split: not split.job)
        code, job = await wait_for_job(shop, identity)
        assert (code, job["outcome"], shop.sides["green"].requests, shop.failures) == (1, "failed", requests, {})


async def test_proxy_without_its_agent_fails_the_rollout_and_is_reported(tmp_path):
    async with shop_behind("haproxy", tmp_path, rollout=STAYS_AT_A_QUARTER) as shop:
        identity = await start_rollout(shop)
        await shop.kill("edge2")
        code, job = await wait_for_job(shop, identity)
        assert (code, "may still send traffic to green: edge2" in job["sentence"]) == (1, True)
        assert await shop.served_by() == [{"blue"}, {"blue", "green"}]
        async with aiohttp.ClientSession() as session, session.get(f"http://{shop.api['edge1']}/metrics") as response:
            metrics = (await response.text()).splitlines()
        assert [line for line in metrics if line.startswith("quorate_traffic_differs")] == [
            'quorate_traffic_differs{proxy="edge1",traffic="shop"} 0.0',
            'quorate_traffic_differs{proxy="edge2",traffic="shop"} 1.0',
        ]
        shop.start("edge2")
        await shop.until_weights(BLUE)


async def test_traffic_never_returns_to_an_unhealthy_old_side(tmp_path):
    async with shop_behind("nginx", tmp_path, rollout=STAYS_AT_A_QUARTER) as shop:
        identity = await start_rollout(shop)
        shop.sides["blue"].is_healthy = False
        for node in shop.api:
            await shop.until(lambda split: split.sides[0].is_healthy is False, node)
        assert (await shop.run("job", "abort", identity))[0] == 1
        assert (await shop.until(lambda split: split.has_fallen_back)).weights == QUARTER
        assert (await shop.run("rollout", "shop"))[0] == 1
        assert (await shop.run("traffic", "shop", "--set", "blue=100"))[0] == 1
        assert await shop.served_by() == [{"blue", "green"}] * 2

        shop.sides["blue"].is_healthy = True
        await shop.until_weights(BLUE)
        identity = await start_rollout(shop)
        shop.sides["green"].is_healthy = False
        assert (await wait_for_job(shop, identity))[1]["outcome"] == "failed"
        assert await shop.served_by() == [{"blue"}] * 2


@pytest.mark.timed
async def test_manual_weights_abort_a_rollout_and_survive_a_reload_and_consul_data_loss(tmp_path):
    async with shop_behind("haproxy", tmp_path, rollout=STAYS_AT_A_QUARTER) as shop:
        identity = await start_rollout(shop)
        code, _, error = await shop.run("rollout", "shop", node="edge1")
        assert (code, identity in error) == (1, True)
        for weights in ("blue=0,green=0", "blue=60,green=60", "red=100"):
            assert (await shop.run("traffic", "shop", "--set", weights))[0] == 1
        assert (await shop.run("traffic", "shop", "--set", "green=100", node="edge2"))[0] == 0
        assert await shop.served_by() == [{"green"}] * 2
        assert (await wait_for_job(shop, identity))[1]["outcome"] == "aborted"

        haproxy = shop.proxies["edge1"]
        haproxy.kill()
        haproxy.start()
        reloaded_s = time.monotonic()

        async def serves_only_green():
            return set(await answers(haproxy.clients, 10)) == {"green"}

        await eventually_async(serves_only_green)
        assert time.monotonic() - reloaded_s < limit_s(5)

        shop.consul.servers[0].request("/v1/kv/quorate?recurse", "DELETE")
        await shop.kill("edge1")
        shop.start("edge1")
        assert (await shop.until(lambda split: split.problem, "edge1")).weights == GREEN
        assert (await shop.run("rollout", "shop"))[0] == 1
        assert await shop.served_by() == [{"green"}] * 2
        assert (await shop.run("traffic", "shop", "--set", "green=100"))[0] == 0
        assert (await shop.until(lambda split: not split.problem, "edge1")).active == "green"


async def test_a_side_that_traefik_does_not_know_gets_no_traffic(tmp_path):
    async with shop_behind("traefik", tmp_path, rollout=ROLLOUT | {"patience": "10s"}) as shop:
        assert (await shop.run("traffic", "shop", "--set", "green=100"))[0] == 0
        shop.send_traffic()
        for proxy in shop.proxies.values():
            proxy.change(proxy.services({"green": shop.sides["green"].port}))
        code, job = await shop.rollout()
        assert (code, job["outcome"], "Traefik has no service blue@file" in job["sentence"]) == (1, "refused", True)
        assert (await shop.run("traffic", "shop", "--set", "blue=50"))[0] == 1
        assert (await shop.run("traffic", "shop", "--set", "blue=100", "--force"))[0] == 3
        await holds_async(lambda: {result for _, result in shop.seen} == {"green"}, 1)
