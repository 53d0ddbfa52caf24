"""Tests that rollouts and the status reflect what clients get from real proxies, even when the sides' checks pass."""

import contextlib

import aiohttp
import pytest

from agent.demo import client
from tests.polling import eventually_async
from tests.servers.traffic import BLUE, GREEN, ROLLOUT, shop_behind
from tests.servers.weighted_proxies import GRPC, browser, fetch

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]
KINDS = ("traefik", "haproxy", "nginx")
HALF_THEN_ALL = ROLLOUT | {"steps": [50, 100]}


async def outage_metric(shop):
    async with aiohttp.ClientSession() as session, session.get(f"http://{shop.api['ops']}/metrics") as response:
        lines = (await response.text()).splitlines()
    return [float(line.split()[1]) for line in lines if line.startswith("quorate_traffic_outage")]


@pytest.mark.parametrize("kind", KINDS)
async def test_new_404s_and_broken_responses_roll_back_but_the_usual_404_rate_passes(kind, tmp_path):
    async with shop_behind(kind, tmp_path, rollout=HALF_THEN_ALL) as shop:
        green = shop.sides["green"]
        shop.send_traffic()
        for green.fault, green.every in (("404", 1), ("breaks", 3)):
            code, job = await shop.rollout()
            assert (code, [step["has_passed"] for step in job["results"]["steps"]]) == (1, [False])
            await shop.until_weights(BLUE)
        for side in shop.sides.values():
            side.fault = "404"
            side.every = 5
        code, job = await shop.rollout()
        counts = job["results"]["steps"][0]["counts"]["new"]
        assert (code, counts["client_errors"] / counts["requests"]) == (0, pytest.approx(0.2, abs=0.03))


@pytest.mark.parametrize("kind", ["traefik", "nginx"])
async def test_grpc_errors_are_rolled_back(kind, tmp_path):
    async with shop_behind(kind, tmp_path, rollout=HALF_THEN_ALL) as shop:
        shop.sides["green"].fault = "grpc"
        shop.send_traffic(headers=GRPC)
        code, job = await shop.rollout()
        counts = job["results"]["steps"][0]["counts"]
        assert (code, counts["new"]["errors"], counts["old"]["errors"]) == (1, counts["new"]["requests"], 0)


@pytest.mark.parametrize("kind", ["traefik", "haproxy"])
async def test_rollout_is_rolled_back_if_the_new_side_fails_the_proxys_health_check(kind, tmp_path):
    async with shop_behind(kind, tmp_path, has_own_check=True, rollout=HALF_THEN_ALL | {"drain": "30m"}) as shop, browser() as session:
        shop.spawn(fetch(session, f"{shop.proxies['edge1'].clients}/long", 600))
        await eventually_async(lambda: shop.sides["blue"].open)
        shop.send_traffic()
        rollout = shop.spawn(shop.rollout())
        await shop.until(lambda split: split.job)
        await shop.until_step("drain blue")
        shop.sides["green"].is_ready = False
        assert (await rollout)[0] == 1
        assert await shop.served_by() == [{"blue"}] * 2

        code, job = await shop.rollout("--hold", "30m")
        assert (code, [step["has_passed"] for step in job["results"]["steps"]]) == (1, [False])
        assert (await shop.run("traffic", "shop", "--set", "green=100", "--force"))[0] == 3
        assert (await shop.served_by(), await outage_metric(shop)) == ([{"503"}] * 2, [1])


async def test_lost_router_is_reported_as_an_outage_despite_the_rollback(tmp_path):
    async with shop_behind("traefik", tmp_path, rollout=HALF_THEN_ALL | {"hold": "30m"}) as shop:
        rollout = shop.spawn(shop.rollout())
        await shop.until_weights({"blue": 50, "green": 50})
        traefik = shop.proxies["edge2"]
        traefik.change(traefik.services({name: side.port for name, side in shop.sides.items()}, routers={}))
        code, job = await rollout
        assert await shop.served_by() == [{"blue"}, {"404"}]
        status = await shop.until(bool)
        assert [bool(proxy.outage) for proxy in status.proxies] == [False, True]
        assert (code, job["has_undo_failed"]) == (1, True)
        assert not any("has all traffic" in line for line in job["report"])
        assert await outage_metric(shop) == [1]


@pytest.mark.parametrize("kind", KINDS)
async def test_open_websockets_are_not_drained_and_only_a_dead_active_side_is_an_outage(kind, tmp_path):
    checks = {side: {"type": "http", "url": f"http://127.0.0.1:{{{side}}}/health", "severity": "info"} for side in BLUE}
    async with shop_behind(kind, tmp_path, checks, rollout=HALF_THEN_ALL, counts="none") as shop:
        async with browser() as session, contextlib.AsyncExitStack() as sockets:
            for proxy in shop.proxies.values():
                await sockets.enter_async_context(session.ws_connect(f"{proxy.clients}/ws"))
            code, job = await shop.rollout()
            assert (code, shop.sides["blue"].open, job["results"]["open_requests"]) == (0, 2, 2 if kind == "haproxy" else None)
            assert "drained" not in job["sentence"]
        await shop.until_weights(GREEN)

        await shop.sides["blue"].stop()
        await shop.until(lambda split: split.sides[0].is_healthy is False)
        assert await outage_metric(shop) == [0]
        await shop.sides["green"].stop()
        await shop.until(lambda split: split.sides[1].is_healthy is False)
        assert await outage_metric(shop) == [1]
        assert (await shop.run("traffic", "shop", "--set", "green=100"))[0] == 1


@pytest.mark.parametrize("kind", ["traefik", "haproxy"])
async def test_rollout_blocked_by_sticky_clients_suggests_a_single_step_that_succeeds(kind, tmp_path):
    async with shop_behind(kind, tmp_path, is_sticky=True, rollout=HALF_THEN_ALL) as shop:
        shop.send_traffic(sticky_every=1)
        await eventually_async(lambda: len(shop.seen) > 100)
        _, job = await shop.rollout("--detach")

        async def gives_advice():
            document = await client.fetch_status(shop.api["ops"])
            return document is not None and any("--steps 100" in open_job.sentence for open_job in document.jobs.open)

        await eventually_async(gives_advice)
        assert ((await shop.run("job", "abort", job["identity"]))[0], shop.sides["green"].requests) == (0, 0)
        assert ((await shop.rollout("--steps", "100"))[0], shop.failures) == (0, {})


async def test_a_side_whose_only_server_is_drained_gets_no_traffic(tmp_path):
    async with shop_behind("haproxy", tmp_path, rollout=HALF_THEN_ALL | {"hold": "30m"}, counts="none") as shop:
        rollout = shop.spawn(shop.rollout())
        await shop.until_weights({"blue": 50, "green": 50})
        shop.proxies["edge1"].run_command("set server app/g1 state drain")
        assert (await rollout)[0] == 1
        assert (await shop.run("traffic", "shop", "--set", "green=100", "--force"))[0] == 3
        assert [proxy.weights for proxy in (await shop.until(bool)).proxies] == [BLUE, GREEN]
        assert await shop.served_by() == [{"blue"}, {"green"}]
