"""Tests that a side gets and keeps traffic only while a rollout can observe it."""

import json
import time

import pytest

from agent.demo.throwaway_postgres import free_port
from tests.plugins.left_out import require_part
from tests.polling import eventually_async, holds_async, limit_s
from tests.servers.prometheus import Prometheus
from tests.servers.traffic import BLUE, GREEN, ROLLOUT, counts_from, shop_behind

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]
KINDS = ("traefik", "haproxy")
HALF = {"blue": 50, "green": 50}
IMPATIENT = ROLLOUT | {"steps": [50, 100], "max_silence": "7s"}


@pytest.mark.timed
@pytest.mark.parametrize("kind", KINDS)
async def test_version_that_hangs_is_rolled_back_in_every_phase(kind, tmp_path):
    """The clients wait for ten minutes, and so does HAProxy."""
    async with shop_behind(kind, tmp_path, rollout=IMPATIENT | {"drain": "30m"}) as shop:
        blue, green = shop.sides.values()
        shop.send_traffic(timeout_s=600, path="/patient", headers={"Connection": "close"})
        for step, options in (("send 50 % to green", ("--hold", "30m")), ("send 100 % to green", ("--hold", "8s")), ("drain blue", ())):
            shop.keep_request_open()
            await eventually_async(lambda: blue.open)
            rollout = shop.spawn(shop.rollout(*options))
            await shop.until_step(step)
            green.fault = "hangs"
            hung_s = time.monotonic()
            code, job = await rollout
            assert (code, "although clients are sending requests" in job["sentence"]) == (1, True)
            assert time.monotonic() - hung_s < limit_s(25)
            assert await shop.served_by() == [{"blue"}] * 2
            green.fault = ""
            green.release.set()
            await eventually_async(lambda: not green.open)
            green.release.clear()
        assert shop.logged("job.failed") == 3


@pytest.mark.parametrize("kind", KINDS)
async def test_clients_that_stop_are_not_taken_for_a_hang(kind, tmp_path):
    async with shop_behind(kind, tmp_path, rollout=IMPATIENT | {"hold": "15s"}) as shop:
        clients = shop.send_traffic()
        rollout = shop.spawn(shop.rollout())
        await shop.until_weights(GREEN)
        served = shop.sides["green"].requests
        await eventually_async(lambda: shop.sides["green"].requests > served + 150)
        clients.cancel()
        assert (await rollout)[0] == 0


@pytest.mark.timed
@pytest.mark.parametrize("kind", KINDS)
async def test_rollout_that_loses_prometheus_is_rolled_back(kind, tmp_path):
    with Prometheus(require_part("Prometheus")) as prometheus:
        counts = counts_from(prometheus, 'requests_total{side="{side}"%s}')
        async with shop_behind(kind, tmp_path, counts=counts, rollout=IMPATIENT | {"hold": "30m"}) as shop:
            prometheus.start([f"127.0.0.1:{side.health_port}" for side in shop.sides.values()], {}, [f"127.0.0.1:{free_port()}"])
            shop.send_traffic()
            rollout = shop.spawn(shop.rollout())
            await shop.until_weights(HALF)
            await holds_async(lambda: not rollout.done(), 15)
            prometheus.kill()
            stopped_s = time.monotonic()
            code, job = await rollout
            assert (code, job["outcome"], shop.logged("job.failed")) == (3, "undecided", 1)
            assert time.monotonic() - stopped_s < limit_s(20)
            assert await shop.served_by() == [{"blue"}] * 2


@pytest.mark.parametrize("kind", KINDS)
async def test_side_gets_no_traffic_on_a_result_from_before_the_request(kind, tmp_path):
    """The checks run only on the nodes with a proxy, and the requests go to another."""
    check = {"type": "http", "every": "30s", "timeout": "5s", "fall": 100, "on": ["edge1", "edge2"]}
    checks = {side: check | {"url": f"http://127.0.0.1:{{{side}}}/health"} for side in BLUE}
    async with shop_behind(kind, tmp_path, checks, rollout=IMPATIENT) as shop:
        green = shop.sides["green"]
        shop.send_traffic()
        await green.stop()
        assert (await shop.run("traffic", "shop", "--set", "green=100"))[0] == 1
        rollout = shop.spawn(shop.rollout())
        await shop.until(lambda split: split.job)
        await holds_async(lambda: not rollout.done(), 8)
        await green.start()
        assert ((await rollout)[0], shop.failures) == (0, {})
        assert (await shop.run("traffic", "shop", "--set", "blue=100"))[0] == 0


async def test_dead_proxy_host_refuses_a_rollout_unless_it_is_left_out(tmp_path):
    async with shop_behind("traefik", tmp_path, counts="none", rollout=IMPATIENT | {"patience": "20s"}) as shop:
        assert (await shop.rollout("--without", "edge2"))[0] == 1
        await shop.kill("edge2")
        shop.proxies["edge2"].kill()
        code, job = await shop.rollout()
        assert (code, job["outcome"], "--without edge2" in job["sentence"]) == (1, "refused", True)
        sides = json.loads((await shop.run("traffic", "shop", "--output", "json"))[1])["sides"]
        assert [side["last_rollout"] for side in sides] == [None, None]

        assert (await shop.rollout("--without", "edge2"))[0] == 0
        shop.proxies["edge2"].start()
        shop.start("edge2")
        await shop.until_weights(GREEN)
        assert await shop.served_by() == [{"green"}] * 2
