"""Tests of rollouts through two real proxies, with three agents, Consul and 50 requests a second."""

import json
import time

import pytest

from agent.demo.throwaway_postgres import free_port
from tests.plugins.left_out import require_part
from tests.polling import eventually_async, limit_s
from tests.servers.prometheus import Prometheus
from tests.servers.traffic import BLUE, GREEN, ROLLOUT, counts_from, shop_behind
from tests.servers.weighted_proxies import browser, fetch

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]


@pytest.mark.parametrize("kind", ["traefik", "haproxy", "nginx"])
async def test_good_version_is_rolled_out_without_a_failed_request(kind, tmp_path):
    drain = "5m" if kind == "haproxy" else "20s"  # HAProxy reports when the old side is idle
    async with shop_behind(kind, tmp_path, is_sticky=True, rollout=ROLLOUT | {"drain": drain}) as shop, browser() as session:
        blue = shop.sides["blue"]
        long_request = shop.spawn(fetch(session, f"{shop.proxies['edge1'].clients}/long", 600))
        await eventually_async(lambda: blue.open)
        shop.send_traffic()
        rollout = shop.spawn(shop.rollout("--reason", "v1.4"))
        await shop.until_weights(GREEN)
        requests = blue.requests
        await shop.until_step("drain blue")
        assert not rollout.done()
        blue.release.set()
        code, job = await rollout

        assert (code, await long_request, shop.failures, blue.open) == (0, "blue", {}, 0)
        assert blue.requests - requests <= 2  # requests that were already in flight
        steps = job["results"]["steps"]
        assert [(step["percent"], step["has_passed"]) for step in steps] == [(5, True), (25, True), (50, True), (100, True)]
        assert job["results"]["open_requests"] == (0 if kind == "haproxy" else None)
        assert steps[0]["counts"]["new"]["requests"] >= 20
        assert steps[2]["counts"]["new"]["requests"] >= 268
        assert steps[3]["counts"]["old"] == steps[2]["counts"]["old"]
        status = json.loads((await shop.run("traffic", "shop", "--output", "json", node="edge2"))[1])
        assert (status["active"], status["idle"], status["sides"][1]["last_rollout"]["why"]) == ("green", "blue", "v1.4")


@pytest.mark.timed
@pytest.mark.parametrize("fault", ["500", *(pytest.param(fault, marks=pytest.mark.extended) for fault in ("refuses", "hangs"))])
@pytest.mark.parametrize("kind", [pytest.param("traefik", marks=pytest.mark.extended), "haproxy"])
async def test_a_bad_version_is_rolled_back_although_its_checks_pass(kind, fault, tmp_path):
    async with shop_behind(kind, tmp_path, is_sticky=True, rollout=ROLLOUT | {"hold": "5m"}) as shop:
        green = shop.sides["green"]
        green.fault = fault
        if fault == "refuses":
            await green.refuse()
        shop.send_traffic(timeout_s=3 if fault == "hangs" else 30)
        code, job = await shop.rollout()
        ended_s = time.monotonic()
        await eventually_async(lambda: sum(sent_s > ended_s for sent_s, _ in shop.seen) > 250)

        assert (code, job["outcome"], [step["percent"] for step in job["results"]["steps"]]) == (1, "failed", [5])
        assert job["results"]["steps"][0]["counts"]["new"]["errors"] >= 5
        failed_s = sorted(sent_s for sent_s, result in shop.seen if result != "blue")
        assert failed_s[-1] < ended_s
        assert failed_s[-1] - failed_s[4] < limit_s(10)
        print(f"{len(failed_s)} failed, the last {failed_s[-1] - failed_s[4]:.1f} s after the fifth")  # noqa: T201 - with -s
        assert (await shop.until_weights(BLUE)).active == "blue"
        code, _, error = await shop.run("traffic", "shop", "--set", "green=100")
        assert (code, job["identity"] in error) == (1, True)


@pytest.mark.parametrize("kind", ["traefik", "nginx"])
async def test_latency_is_compared_with_the_old_side_and_slow_first_requests_pass(kind, tmp_path):
    async with shop_behind(kind, tmp_path, rollout=ROLLOUT | {"steps": [50, 100]}) as shop:
        blue, green = shop.sides.values()
        shop.send_traffic()
        for blue.delay_s, green.delay_s in ((0.0, 0.4), (0.4, 6.0)):
            code, job = await shop.rollout("--hold", "5m")
            counts = job["results"]["steps"][0]["counts"]
            assert (code, counts["new"]["errors"], counts["new"]["slow"], shop.failures) == (1, 0, counts["new"]["requests"], {})
            assert blue.delay_s < counts["slow_s"] < green.delay_s
        await eventually_async(lambda: not green.open)
        blue.delay_s = green.delay_s = 0.0
        green.cold_requests = 6
        assert (await shop.rollout())[0] == 0


async def test_rollout_with_one_error_in_only_ten_requests_ends_undecided(tmp_path):
    async with shop_behind("haproxy", tmp_path, rollout={"steps": [50, 100], "hold": "1s", "patience": "25s"}) as shop:
        green = shop.sides["green"]
        green.fault = "500"
        green.every = 10
        rollout = shop.spawn(shop.rollout())
        await shop.until_weights({"blue": 50, "green": 50})
        async with browser() as session:
            while green.requests < 10:
                await fetch(session, shop.proxies["edge1"].clients)
        code, job = await rollout
        assert (code, job["outcome"], job["results"]["steps"][0]["counts"]["new"]) == (
            3,
            "undecided",
            {"requests": 10, "errors": 1, "slow": 0, "client_errors": 0, "unknown": 0, "by_weight": 0, "latencies": None},
        )
        await shop.until_weights(BLUE)

        code, job = await shop.rollout()
        assert (code, job["results"]["steps"][0]["counts"]["new"]["requests"]) == (3, 0)
        assert "268 more requests" in job["sentence"]


async def test_single_step_rollout_measures_the_old_side_first_in_both_directions(tmp_path):
    async with shop_behind("haproxy", tmp_path) as shop:
        shop.send_traffic()
        for new, weights in (("green", GREEN), ("blue", BLUE)):
            code, job = await shop.rollout("--steps", "100", "--to", new)
            before, after = (step["counts"] for step in job["results"]["steps"])
            assert (code, before["new"]["requests"], after["old"], shop.failures) == (0, 0, before["old"], {})
            assert after["new"]["requests"] >= 268
            await shop.until_weights(weights)
        assert (await shop.run("rollout", "shop", "--to", "blue"))[0] == 1


async def test_with_prometheus_as_counter_source_a_rollout_needs_no_proxy_counters(tmp_path):
    """The queries read Traefik's counters, as they would read those of an application behind nginx."""
    with Prometheus(require_part("Prometheus")) as prometheus:
        counts = counts_from(prometheus, 'traefik_service_requests_total{service="{side}@file"%s}')
        async with shop_behind("traefik", tmp_path, counts=counts, rollout=ROLLOUT | {"steps": [50, 100]}) as shop:
            shop.send_traffic()
            rollout = shop.spawn(shop.rollout())
            await shop.until(lambda split: split.job)
            await eventually_async(lambda: len(shop.seen) > 400)
            assert shop.sides["green"].requests == 0  # no counts, no traffic
            prometheus.start([f"127.0.0.1:{proxy.port}" for proxy in shop.proxies.values()], {}, [f"127.0.0.1:{free_port()}"])
            assert (await rollout)[0] == 0

            shop.sides["blue"].fault = "500"
            code, job = await shop.rollout("--hold", "5m")
            assert (code, job["results"]["steps"][0]["counts"]["new"]["errors"] >= 5) == (1, True)
            await shop.until_weights(GREEN)

            shop.sides["blue"].fault = "404"
            code, job = await shop.rollout("--hold", "5m")
            assert (code, job["results"]["steps"][0]["counts"]["new"]["client_errors"] >= 5) == (1, True)
