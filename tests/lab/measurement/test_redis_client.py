"""The Redis client detects failures: it does not acknowledge a write that no replica has, and it sees a second master."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path

import pytest

from actions.redis.lifecycle import Start
from actions.redis.replication import Copy, Promote
from tests.lab.measurement import redis_client
from tests.lab.measurement.measures import overlap_s, read_ledger, read_samples
from tests.lab.measurement.postgres_client import Plan
from tests.plugins.left_out import require_part
from tests.polling import eventually, eventually_async
from tests.servers.redis_member import RedisMember

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@contextmanager
def client(plan: Plan) -> Iterator[None]:
    """Run the client as the lab does, and stop it by closing its standard input."""
    file = Path(plan.folder) / "plan.json"
    file.write_text(json.dumps(asdict(plan)))
    with subprocess.Popen([sys.executable, "-m", redis_client.__name__, str(file)], stdin=subprocess.PIPE) as process:
        yield
        assert process.stdin is not None
        process.stdin.close()
        assert process.wait(5) == 0


async def start_master(member: RedisMember) -> str:
    await member.do(Start(member.instance))
    await member.do(Promote(member.instance, 1))
    return f"127.0.0.1:{member.port}"


async def test_with_wait_only_replicated_writes_are_acknowledged(tmp_path: Path) -> None:
    binary = require_part("Redis")
    with RedisMember(binary, "n1") as first, RedisMember(binary, "n2") as second:
        target = await start_master(first)
        with client(Plan(str(tmp_path), [target], wait_for=1)):
            notes = tmp_path / "notes"
            ledger = tmp_path / "ledger"
            eventually(lambda: notes.exists() and "no replica has it in time" in notes.read_text(), 10)
            assert ledger.read_text() == ""
            await second.do(Start(second.instance))
            await second.do(Copy(second.instance, first.upstream))
            await eventually_async(lambda: len(read_ledger(ledger.read_text())) > 5, 10, "writes are acknowledged")
        rows = read_ledger(ledger.read_text())
        stored_ids = await second.ask("SMEMBERS", redis_client.LEDGER)
        assert isinstance(stored_ids, list)
        assert {str(row.row_id) for row in rows} <= set(stored_ids)


async def test_two_masters_are_measured_as_an_overlap(tmp_path: Path) -> None:
    binary = require_part("Redis")
    with RedisMember(binary, "n1") as first, RedisMember(binary, "n2") as second:
        members = {"n1": await start_master(first), "n2": await start_master(second)}
        with client(Plan(str(tmp_path), members=members)):
            await eventually_async(lambda: _overlap_s(tmp_path) > 0.1, 10, "both accept writes")
            second.kill()
            eventually(lambda: "ended n2" in (tmp_path / "samples").read_text(), 10)


def _overlap_s(directory: Path) -> float:
    file = directory / "samples"
    return overlap_s(read_samples(file.read_text())) if file.exists() else 0.0
