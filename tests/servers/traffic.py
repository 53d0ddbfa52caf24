"""A traffic split on loopback: Consul, two proxies with their agents, a third agent without a proxy, both sides, and steady clients."""

import asyncio
import contextlib
import json
import signal
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator
from pathlib import Path

import yaml

from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.weighted_proxies import SIDES, answers, browser, fetch, running, two_sides

EDGES = ("edge1", "edge2")
NODES = (*EDGES, "ops")
RATE = 50
ROLLOUT = {"steps": [5, 25, 50, 100], "hold": "2s", "drain": "2s"}
BLUE = {"blue": 100, "green": 0}
GREEN = {"blue": 0, "green": 100}


class Shop:
    """A running traffic split. The nodes' files differ only in their proxy's addresses, which would be the same on separate hosts."""

    def __init__(self, folder, consul, sides, proxies):
        self.folder = folder
        self.consul = consul
        self.sides = sides
        self.proxies = dict(zip(EDGES, proxies, strict=True))
        self.api = {node: f"127.0.0.1:{free_port()}" for node in NODES}
        self.supervisor = Supervisor()
        self.seen = []
        """The time and the result of each of the clients' requests."""
        self._tasks = set()

    def configure(self, split, checks=None):
        """Write each node's configuration. In `checks`, {blue} and {green} are replaced with the sides' health ports."""
        text = json.dumps(checks or {name: {"type": "http", "url": f"http://127.0.0.1:{{{name}}}/health"} for name in SIDES})
        for name, side in self.sides.items():
            text = text.replace(f"{{{name}}}", str(side.health_port))
        tree = {
            "state_dir": str(self.folder / "state"),
            "coordination": {"consul": {"url": list(self.consul.urls)}},
            "nodes": {node: {"api": api} for node, api in self.api.items()},
            "defaults": {"every": "1s", "timeout": "20s", "fall": 2, "rise": 1},
            "checks": json.loads(text),
        }
        for node in NODES:
            proxy = self.proxies.get(node, self.proxies["edge1"])
            shop = {"on": list(EDGES), "sides": {side: {"needs": [side]} for side in SIDES}, proxy.kind: proxy.options, **split}
            self.file(node).write_text(yaml.safe_dump({**tree, "traffic": {"shop": shop}}, sort_keys=False))

    def file(self, node):
        return self.folder / f"{node}.yaml"

    def start(self, node):
        command = [sys.executable, "-m", "agent", "agent", "--config", str(self.file(node)), "--node", node]
        self.supervisor.start(Program(node, command, self.folder / f"{node}.log"))

    async def kill(self, node):
        await self.supervisor.stop(node, signal.SIGKILL)

    async def run(self, *args, node="ops"):
        """Run a quorate command and return its exit code, standard output and standard error."""
        command = (sys.executable, "-m", "agent", *args, "--config", str(self.file(node)), "--node", node)
        process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE)
        try:
            out, err = await process.communicate()
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        print(f"$ quorate {' '.join(args)} -> {process.returncode}\n{err.decode()}{out.decode()[:1500]}")  # noqa: T201 - shown on failure
        return process.returncode, out.decode(), err.decode()

    async def rollout(self, *args, node="ops"):
        """Run a rollout and return the exit code and the job."""
        code, out, _ = await self.run("rollout", "shop", *args, "--output", "json", node=node)
        return code, json.loads(out or "null")

    async def until(self, condition, node="ops"):
        """Wait until the split's status on this node meets the condition."""

        async def status():
            document = await client.fetch_status(self.api[node])
            return document.traffic[0] if document is not None and document.traffic and condition(document.traffic[0]) else None

        return await eventually_async(status, what=f"see {self.folder}")

    async def until_step(self, title):
        async def is_at_step():
            document = await client.fetch_status(self.api["ops"])
            return document is not None and [job.step for job in document.jobs.open] == [title]

        await eventually_async(is_at_step)

    async def until_weights(self, weights, node="ops"):
        return await self.until(lambda split: all(proxy.weights == weights and not proxy.problem for proxy in split.proxies), node)

    async def served_by(self):
        """Return, for each proxy, the distinct results of 20 requests."""
        return [set(await answers(proxy.clients, 20)) for proxy in self.proxies.values()]

    def spawn(self, coroutine):
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def send_traffic(self, timeout_s=30, headers=None, sticky_every=10, path=""):
        """Start steady client traffic. Every `sticky_every`-th request comes from one of 20 clients that keep their cookies."""

        async def send_request(session, url):
            sent_s = time.monotonic()
            self.seen.append((sent_s, await fetch(session, url, timeout_s)))

        async def send_steadily():
            async with contextlib.AsyncExitStack() as stack:
                cookieless, *sticky = [
                    await stack.enter_async_context(browser(is_sticky=number > 0, headers=headers)) for number in range(21)
                ]
                urls = [f"{proxy.clients}{path}" for proxy in self.proxies.values()]
                started_s = time.monotonic()
                number = 0
                while True:
                    number += 1
                    self.spawn(send_request(cookieless if number % sticky_every else sticky[number // sticky_every % 20], urls[number % 2]))
                    with contextlib.suppress(TimeoutError):
                        await asyncio.wait_for(asyncio.Event().wait(), max(0.001, started_s + number / RATE - time.monotonic()))

        return self.spawn(send_steadily())

    def keep_request_open(self):
        """Send a request that ends only when its side releases it."""

        async def send():
            async with browser() as session:
                await fetch(session, f"{self.proxies['edge1'].clients}/long", 600)

        self.spawn(send())

    def logged(self, event):
        """Return how often the agents have logged this event."""
        return sum((self.folder / f"{node}.log").read_text().count(f'"event": "{event}"') for node in NODES)

    @property
    def failures(self):
        return Counter(result for _, result in self.seen if result not in SIDES)

    async def close(self):
        tasks = tuple(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self.supervisor.close()


def counts_from(prometheus, series):
    """Return the option `counts` for a series with the label `code`. `series` has %s where further matchers go."""
    return {
        "prometheus": f"http://127.0.0.1:{prometheus.port}",
        "requests": f"sum(increase({series % ''}[{{window}}]))",
        "errors": f"sum(increase({series % ',code=~`5..`'}[{{window}}])) or vector(0)",
        "client_errors": f"sum(increase({series % ',code=~`4..`'}[{{window}}])) or vector(0)",
    }


@contextlib.asynccontextmanager
async def shop_behind(kind: str, folder: Path, checks=None, *, is_sticky=False, has_own_check=False, **split) -> AsyncIterator[Shop]:
    """Run a traffic split, and yield it once every agent finds both sides healthy and both proxies configured."""
    async with contextlib.AsyncExitStack() as stack:
        consul = stack.enter_context(loopback_cluster(require_part("Consul"), servers=1))
        sides = await stack.enter_async_context(two_sides())
        proxies = [stack.enter_context(running(kind, sides, is_sticky=is_sticky, has_own_check=has_own_check)) for _ in EDGES]
        shop = Shop(folder, consul, sides, proxies)
        stack.push_async_callback(shop.close)
        defaults = {} if "balance" in split else {"rollout": ROLLOUT}
        shop.configure(defaults | split, checks)
        for node in NODES:
            shop.start(node)
        for node in NODES:
            await shop.until(lambda s: all(side.is_healthy for side in s.sides) and all(p.weights == s.weights for p in s.proxies), node)
        if kind == "nginx":  # after a reload, its old workers still accept connections for a moment, with the empty upstream
            await eventually_async(lambda: all(len(proxy.workers) == 2 for proxy in proxies), what="the old workers have exited")
        yield shop
