"""Tests of backing up and restoring a Redis group through the CLI, with real agents, Redis and restic."""

from pathlib import Path

import pytest

from agent.toolkit.time_text import format_time
from tests.plugins.left_out import require_part
from tests.servers.redis_group import NAMES, running_redis_group
from tests.servers.restic import CONFIRMED, ResticRepositories, document, quorate, replicate, wait_for_value

pytestmark = [pytest.mark.slow, pytest.mark.extended]


async def test_restore_loads_the_snapshot_and_keeps_the_replaced_data(tmp_path: Path) -> None:
    """The members have no persistence, so the replaced data exists only in their memory."""
    repositories = ResticRepositories(tmp_path)
    async with running_redis_group(require_part("Redis"), tmp_path, keys=repositories.keys(keep="30d")) as group:
        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        await replicate(group, "wanted")
        backup = (await document(group, "backup", "run", "cache"))["results"]
        assert backup["node"] in set(NAMES) - set(group.masters())
        await replicate(group, "regretted")

        snapshot = backup["backups"][0]["snapshot"]
        job = await document(group, "restore", "cache", "--to", format_time(snapshot["wall_s"]), *CONFIRMED)
        assert job["results"]["snapshot"]["identity"].startswith(snapshot["identity"])
        await wait_for_value(group, "wanted")
        kept_dirs = dict(entry.split(":") for entry in job["results"]["kept"])
        assert {name: b"regretted" in Path(path, "dump.rdb").read_bytes() for name, path in kept_dirs.items()} == dict.fromkeys(NAMES, True)
