"""Tests of the web UI for a real group with backups, drills and a staged restore."""

import asyncio
import json
import re
from pathlib import Path

import aiohttp
import pytest

from tests.plugins.left_out import require_part
from tests.servers.backed_up_group import backed_up_group
from tests.servers.browser import Browser, Page
from tests.servers.pgbackrest import Repositories

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]
TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d"


async def test_the_page_and_the_metrics_show_backups_drills_and_jobs(postgres_bin: Path) -> None:
    sections = {"objectives": {"restore": {"rpo": "2m"}}, "drills": {"kill": {"schedule": "0 10 29 2 *"}}}
    with Repositories() as repositories, Browser(require_part("Chromium")) as browser:
        async with backed_up_group(postgres_bin, repositories, **sections) as main:

            async def job(*args: str) -> dict:
                output = await main.run(*args, "--output", "json")
                return json.loads(output[output.index("{") :])

            def set_archive_timeout(seconds: int) -> None:
                main.server(main.group.leader).psql(f"ALTER SYSTEM SET archive_timeout = {seconds}")
                main.server(main.group.leader).psql("SELECT pg_reload_conf()")

            page = Page(browser)
            api = main.group.cluster.api[main.group.others[0]]
            await asyncio.to_thread(browser.open, f"http://{api}/")
            await page.wait_for_texts(".protection li > p:first-child", ["Last backup none", "Kill drill never run"])

            await job("backup", "run", "main")
            await main.check(main.group.leader, lambda status: status.status == "healthy")
            set_archive_timeout(2)
            restore = (await job("drill", "main", "restore"))["results"]
            set_archive_timeout(120)  # each switch shows a lag of 16 MiB for a moment, which can refuse the next drill
            assert ", done: " in (await main.run("backup", "list", "main", "--node", main.group.leader)).splitlines()[-1]
            await job("drill", "main", "switchover", "--yes", "--now")
            leader = await main.group.wait_healthy()
            await main.write(leader, 1)
            staged = await job("restore", "main", "--to", main.server(leader).psql("SELECT now()"), "--stage-only")

            await page.wait_for_text(".job", f"quorate job confirm {staged['identity']}")
            backups, kill, restored, switched = await page.texts(".protection li")
            assert re.match(rf"Last backup .* ago, full, [\d.]+ MiB restorable: {TIME} to {TIME}", backups), backups
            assert re.fullmatch(r"Kill drill never run next \d{4}-0[23]-\d\d .*", kill), kill
            assert re.match(r"Restore drill passed .* RTO [\d.]+ m?s \(objective 15m\) · RPO [\d.]+ m?s \(objective 2m\)", restored), (
                restored
            )
            assert re.match(r"Switchover drill passed .* RTO [\d.]+ m?s \(objective 30s\) · RPO 0 s \(objective 0s\)", switched), switched
            for width, height in ((360, 740), (1280, 800)):
                await asyncio.to_thread(browser.size, width, height)
                assert not await page.run("return document.documentElement.scrollWidth > innerWidth")

            async with aiohttp.ClientSession() as session, session.get(f"http://{api}/metrics") as response:
                metrics = dict(line.rsplit(" ", 1) for line in (await response.text()).splitlines() if not line.startswith("#"))
            expected = {
                'quorate_job_running{kind="restore",subject="main"}': 1,
                'quorate_job_running{kind="backup",subject="main"}': 0,
                'quorate_job_last_failed{kind="backup",subject="main"}': 0,
                'quorate_drill_rto_seconds{drill="restore",group="main"}': restore["rto_s"],
                'quorate_drill_rpo_seconds{drill="switchover",group="main"}': 0,
                'quorate_drill_objective_seconds{drill="restore",group="main",objective="rpo"}': 120,
            }
            assert {name: float(metrics[name]) for name in expected} == expected

            await main.run("job", "abort", staged["identity"])
            await page.wait_for_texts(".job p", [])
            assert await asyncio.to_thread(browser.errors) == []
