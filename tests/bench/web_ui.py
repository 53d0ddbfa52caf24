"""Times the web UI with many checks: `python -m tests.bench.web_ui [CHECKS]`.

Three agents each run 500 (or CHECKS) tcp checks every 5 s, of which one in twenty fails. Headless Chromium loads the page of one agent,
and then searches the list. Each figure includes the frame that shows the result.
"""

import asyncio
import os
import statistics
import sys
import tempfile
from pathlib import Path

import yaml

from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.web.api import METRICS_CACHE_S
from tests.plugins.left_out import require_part
from tests.servers.browser import Browser

CHECKS = 500
NODES = ("n1", "n2", "n3")
WARM_UP_S = 160
"""Long enough for 30 runs of each check, so that the overview has its full size."""
LOADS = 9
PAINT_SCRIPT = "const painted = () => new Promise((done) => requestAnimationFrame(() => setTimeout(done)));"
LIST_SCRIPT = """
    return (async () => {
        while (!(document.querySelector('[data-name=all]')?.textContent.split(' ')[1] >= arguments[0])) await painted();
        await painted();
        return performance.now();
    })();
"""
SEARCH_SCRIPT = """
    const began = performance.now();
    window.search.value = 'n2 check-4';
    window.search.dispatchEvent(new Event('input'));
    return painted().then(() => performance.now() - began);
"""


def configure(directory: Path, api: dict[str, str], port: int, count: int) -> Path:
    addresses = (f"127.0.0.1:{port}", f"127.0.0.1:{free_port()}")
    settings = {
        "state_dir": str(directory / "state"),
        "coordination": {"local": {"path": str(directory / "coordination.sqlite")}},
        "nodes": {node: {"api": address} for node, address in api.items()},
        "checks": {f"check-{number}": {"type": "tcp", "address": addresses[number % 20 == 0], "every": "5s"} for number in range(count)},
    }
    config = directory / "quorate.yaml"
    config.write_text(yaml.safe_dump(settings))
    return config


async def measure(browser: Browser, address: str, total: int) -> None:
    first_list_ms = 0.0
    loads_ms = list[float]()
    searches_ms = list[float]()
    for _ in range(1 + LOADS):
        await asyncio.to_thread(browser.open, "about:blank")
        await asyncio.sleep(METRICS_CACHE_S + 0.1)  # so that the overview does not come from the agent's cache
        await asyncio.to_thread(browser.open, f"http://{address}/")
        if not loads_ms:
            first_list_ms = await asyncio.to_thread(browser.run, PAINT_SCRIPT + LIST_SCRIPT, 1)
        loads_ms.append(await asyncio.to_thread(browser.run, PAINT_SCRIPT + LIST_SCRIPT, total))
        searches_ms.append(await asyncio.to_thread(browser.run, PAINT_SCRIPT + SEARCH_SCRIPT))
    status = await client.fetch_status(address)
    assert status is not None
    sys.stdout.write(f"{total} checks, {len(status.check_verdicts)} problems; load {os.getloadavg()[0]:.1f}\n")
    sys.stdout.write(f"first load: {first_list_ms:.0f} ms, and {loads_ms[0]:.0f} ms until the other nodes have published their checks\n")
    for label, times_ms in (("later loads", loads_ms[1:]), ("search", searches_ms)):
        sys.stdout.write(f"{label}: median {statistics.median(times_ms):.0f} ms, maximum {max(times_ms):.0f} ms\n")


async def main() -> None:
    count = int(sys.argv[1]) if sys.argv[1:] else CHECKS
    api = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    supervisor = Supervisor()
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, backlog=1024) as target:
        with tempfile.TemporaryDirectory(prefix="q-page-") as directory, Browser(require_part("Chromium")) as browser:
            config = configure(Path(directory), api, target.sockets[0].getsockname()[1], count)
            try:
                for node in NODES:
                    command = [sys.executable, "-m", "agent", "agent", "--config", str(config), "--node", node]
                    supervisor.start(Program(node, command, Path(directory) / f"{node}.log"))
                await asyncio.sleep(WARM_UP_S)
                browser.size(1280, 800)
                await measure(browser, api[NODES[0]], count * len(NODES))
            finally:
                await supervisor.close()


if __name__ == "__main__":
    asyncio.run(main())
