"""Times `quorate uptime` and the web UI with 90 days of history: `python -m tests.bench.uptime [CHECKS]`.

One agent runs 500 (or CHECKS) tcp checks every 5 s, with the history of tests/unit/agent/monitoring/availability/generated.py. The exit
code is 1 if a figure differs from the independent calculation there, or if a median is above 1 s.
"""

import asyncio
import json
import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

import yaml

from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.monitoring.availability.store import FILE_NAME
from agent.toolkit.time_text import format_time
from agent.web.api import METRICS_CACHE_S
from tests.bench.web_ui import PAINT_SCRIPT, configure
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.browser import Browser
from tests.unit.agent.monitoring.availability.generated import OBJECTIVE, GeneratedHistory

CHECKS = 500
RUNS = 7
MAX_MEDIAN_S = 1.0
QUORATE = (sys.executable, "-m", "agent")
PAGE_SCRIPT = """
    return (async () => {
        while (!document.querySelector('.check .availability b')) {
            await new Promise((done) => new MutationObserver(done).observe(document.body, { childList: true, subtree: true }));
        }
        await painted();
        return performance.now() / 1000;
    })();
"""


async def run_command(config: Path, *arguments: str) -> tuple[float, bytes]:
    began_s = time.monotonic()
    process = await asyncio.create_subprocess_exec(*QUORATE, "uptime", "--config", config, *arguments, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    assert process.returncode == 0
    return time.monotonic() - began_s, output


async def load_page(browser: Browser, url: str) -> float:
    await asyncio.to_thread(browser.open, "about:blank")
    await asyncio.sleep(METRICS_CACHE_S + 0.1)  # so that the overview does not come from the agent's cache
    await asyncio.to_thread(browser.open, url)
    return await asyncio.to_thread(browser.run, PAINT_SCRIPT + PAGE_SCRIPT)


async def measure(config: Path, address: str, generated: GeneratedHistory) -> bool:
    is_passed = True
    for days in (1, 30, 90):
        start_wall_s = generated.end_wall_s - days * 86400
        _, output = await run_command(config, "-o", "json", "--period", f"{format_time(start_wall_s)}..{format_time(generated.end_wall_s)}")
        subjects = json.loads(output)["subjects"]
        differences = generated.differences(subjects, start_wall_s)
        sys.stdout.write(f"{days} days: {sum(subject['outages'] for subject in subjects)} outages; differences: {differences[:5]}\n")
        is_passed &= not differences
    times_s = {
        f"uptime --period {period}": [(await run_command(config, "-p", period))[0] for _ in range(RUNS)] for period in ("30d", "90d")
    }
    with Browser(require_part("Chromium")) as browser:
        browser.size(1280, 800)
        for period in ("24h", "30d", "90d"):
            times_s[f"page for {period}"] = [await load_page(browser, f"http://{address}/?period={period}") for _ in range(RUNS)]
    for label, runs_s in times_s.items():
        sys.stdout.write(f"{label}: median {statistics.median(runs_s):.2f} s, maximum {max(runs_s):.2f} s\n")
        is_passed &= statistics.median(runs_s) <= MAX_MEDIAN_S
    return is_passed


async def main() -> int:
    generated = GeneratedHistory(int(sys.argv[1]) if sys.argv[1:] else CHECKS, int(time.time()))
    address = f"127.0.0.1:{free_port()}"
    supervisor = Supervisor()
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, backlog=1024) as target:
        with tempfile.TemporaryDirectory(prefix="q-uptime-") as name:
            config = configure(Path(name), {"n1": address}, target.sockets[0].getsockname()[1], generated.count)
            settings = yaml.safe_load(config.read_text())
            for number, check in enumerate(settings["checks"].values()):
                check.update(objective=f"{OBJECTIVE:.1%}", labels={"team": f"team-{number % 7}"})
            config.write_text(yaml.safe_dump(settings))
            state_dir = Path(name, "state", "n1")
            state_dir.mkdir(0o700, parents=True)
            await generated.record(state_dir)
            sys.stdout.write(f"file: {(state_dir / FILE_NAME).stat().st_size / 1e6:.1f} MB; load {os.getloadavg()[0]:.1f}\n")
            try:
                supervisor.start(Program("n1", [*QUORATE, "agent", "--config", str(config)], Path(name, "n1.log")))
                await eventually_async(lambda: client.fetch_status(address))
                return int(not await measure(config, address, generated))
            finally:
                await supervisor.close()


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
