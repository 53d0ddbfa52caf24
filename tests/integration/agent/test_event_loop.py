"""The event loop that renews the leases makes no blocking call."""

import signal
from contextlib import AsyncExitStack
from pathlib import Path

import yaml

from agent.demo.cluster import MEMBERS
from tests.plugins.left_out import require_part
from tests.servers.backed_up_group import backed_up_group
from tests.servers.haproxy import BACKEND, HAProxyServer
from tests.servers.pgbackrest import Repositories
from tests.servers.redis_group import RedisGroup
from tests.servers.webhook_receiver import receiving

RECORDER = Path(__file__).parents[1] / "agents" / "blocking_calls"


async def test_agent_makes_no_blocking_call_through_failovers_of_both_engines(postgres_bin, tmp_path, monkeypatch):
    report = tmp_path / "blocking_calls"
    monkeypatch.setenv("PYTHONPATH", str(RECORDER))
    monkeypatch.setenv("BLOCKING_CALLS", str(report))
    cache = RedisGroup(require_part("Redis"), tmp_path, {"appendonly": "yes"}, {})
    headers = tmp_path / "headers"
    headers.touch(0o600)
    headers.write_text("Authorization: Bearer hunter2\n")

    def add_features(tree):
        main = tree["groups"]["main"]
        haproxy.servers = {name: member["port"] for name, member in main["members"].items()}
        haproxy.start()
        main["follows_leader"] = [
            {"haproxy": {"sockets": [f"localhost:{haproxy.admin_port}"], "backend": BACKEND}},
            {"hook": {"on_elected": ["/bin/true"], "on_defeated": ["/bin/true"]}},
        ]
        redis = yaml.safe_load((tmp_path / "quorate.yaml").read_text())["groups"]["cache"]
        tree["groups"]["cache"] = redis | {"members": dict(zip(MEMBERS, redis["members"].values(), strict=True)), "lease": main["lease"]}
        tree["notifications"] = {"ops": {"webhook": {"url": receiver.url, "headers_file": str(headers)}}}
        for node in tree["nodes"].values():
            node["address"] = "localhost"

    async with AsyncExitStack() as stack:
        stack.push_async_callback(cache.close)
        receiver = await stack.enter_async_context(receiving())
        haproxy = stack.enter_context(HAProxyServer(require_part("HAProxy"), {}))
        repositories = stack.enter_context(Repositories())
        main = await stack.enter_async_context(backed_up_group(postgres_bin, repositories, adjust_configuration=add_features))
        group = main.group
        await main.run("backup", "run", "main")
        master = await cache.wait_healthy()

        cache.kill(master)
        group.cluster.kill_service(group.leader)
        leader = await group.new_leader()
        await cache.leader(other_than=master)
        await group.wait_healthy()
        await cache.wait_healthy()
        await group.eventually(lambda: {"main", "cache"} <= {notice["subject"] for notice in receiver.notices()}, "both are notified")
        assert sorted(set(report.read_text().splitlines())) == []

        group.signal_agent(leader, signal.SIGWINCH)
        await group.eventually(lambda: report.read_text().startswith("statvfs"), "a planted call is recorded")
