"""Tests that the weights on two real proxies follow the capacity of two real Kubernetes clusters."""

import asyncio
import time

import pytest

from tests.plugins.left_out import require_part
from tests.polling import holds_async, limit_s
from tests.servers.kubernetes import READER, KubernetesServer
from tests.servers.traffic import GREEN, shop_behind

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(900)]


@pytest.mark.timed
async def test_weights_follow_node_counts_and_a_flapping_cluster_stays_at_0(kubernetes, tmp_path):
    with KubernetesServer(require_part("Kubernetes")) as other:
        await asyncio.to_thread(other.start)
        checks = {}
        for side, cluster, nodes in (("blue", kubernetes, 3), ("green", other, 1)):
            for number in range(nodes):
                cluster.add_node(f"{side}-{number}", "pool")
            checks[side] = {
                "type": "cloudspace",
                "level": "readiness",
                "cloudspace": side,
                "kubeconfig": str(cluster.kubeconfig(f"{side}.kubeconfig", {"token": READER})),
            }
        checks["blue-serves"] = {"type": "http", "url": "http://127.0.0.1:{blue}/health"}
        sides = {"blue": {"needs": ["blue", "blue-serves"]}, "green": {"needs": ["green"]}}
        async with shop_behind("haproxy", tmp_path, checks, sides=sides, balance={"by": "nodes", "hold": "10m"}) as shop:
            await shop.until_weights({"blue": 75, "green": 25})
            for number in (1, 2):
                other.add_node(f"green-{number}", "pool")
            await shop.until_weights({"blue": 50, "green": 50})

            blue = shop.sides["blue"]
            blue.is_healthy = False
            await shop.until(lambda split: split.sides[0].is_healthy is False)
            verdict_s = time.monotonic()
            await shop.until_weights(GREEN)
            assert time.monotonic() - verdict_s < limit_s(5)
            print(f"at 0 after {time.monotonic() - verdict_s:.1f} s")  # noqa: T201 - with -s
            served = blue.requests
            shop.send_traffic()
            for blue.is_healthy in (True, False, True):
                await shop.until(lambda split: split.sides[0].is_healthy is blue.is_healthy)
                await holds_async(lambda: not blue.requests - served, 4)
            assert {result for _, result in shop.seen} == {"green"}

            assert (await shop.run("rollout", "shop"))[0] == 1
            assert (await shop.run("traffic", "shop", "--set", "blue=100"))[0] == 0
            assert await shop.served_by() == [{"blue"}] * 2
            assert (await shop.run("traffic", "shop", "--release"))[0] == 0
            assert await shop.served_by() == [{"green"}] * 2
