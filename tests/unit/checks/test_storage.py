"""Tests on real file systems: a small one that fills up, and one that hangs like a network share whose server is gone."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest
from pydantic import ValidationError

from checks.base import Level, Result, RunLog, Status
from checks.storage import PROGRAM, StorageCheck, StorageFacts, StorageOptions
from tests.features import require_loop_device

ROOT = Path(__file__).parents[3]


async def probe(path: Path, level: Level = Level.DEEP, **options: object) -> Result:
    return await StorageCheck(level, StorageOptions.model_validate({"path": path, **options})).probe(60.0, RunLog())


async def test_directory_is_checked_for_existence_mount_and_free_space(tmp_path: Path) -> None:
    no_thresholds = {"degraded_below_percent": 0, "unhealthy_below_percent": 0}
    result = await probe(tmp_path, mounted=False, **no_thresholds)
    assert (result.status, "free" in result.sentence) == (Status.HEALTHY, True), result.sentence
    assert list(tmp_path.iterdir()) == []
    unmounted = await probe(tmp_path, **no_thresholds)
    assert (unmounted.status, unmounted.sentence) == (
        Status.UNHEALTHY,
        f"nothing is mounted at {tmp_path}; if it is an ordinary directory, set mounted: false",
    )
    assert (await probe(tmp_path, degraded_below_percent=100, unhealthy_below_percent=0, mounted=False)).status is Status.DEGRADED
    missing = await probe(tmp_path / "gone")
    assert (missing.status, "No such file or directory" in missing.sentence) == (Status.UNHEALTHY, True), missing.sentence


async def test_parent_stands_in_for_a_missing_path_but_not_for_a_broken_link(tmp_path: Path) -> None:
    options = {"mounted": False, "must_exist": False, "degraded_below_percent": 0, "unhealthy_below_percent": 0}
    assert (await probe(tmp_path / "main/pg_wal", **options)).status is Status.HEALTHY
    assert (await probe(tmp_path / "main", **(options | {"degraded_below_percent": 100}))).status is Status.DEGRADED
    (tmp_path / "pg_wal").symlink_to(tmp_path / "unmounted")
    assert (await probe(tmp_path / "pg_wal", **options)).status is Status.UNHEALTHY


async def test_nodes_that_check_one_share_do_not_disturb_each_other(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The share is slow: a write returns only when both nodes have begun theirs."""
    share = tmp_path / "share"
    started_dir = tmp_path / "began"
    share.mkdir()
    started_dir.mkdir()
    slow_fsync = f"""\
import os, time
def fsync(_):
    os.mkdir(f"{started_dir}/{{os.getpid()}}")
    for _ in range(6000):
        if len(os.listdir("{started_dir}")) < 2: time.sleep(0.01)
os.fsync = fsync
"""
    monkeypatch.setattr("checks.storage.PROGRAM", slow_fsync + PROGRAM)
    results = await asyncio.gather(*(probe(share, Level.READINESS, mounted=False) for _ in range(2)))
    assert [result.status for result in results] == [Status.HEALTHY] * 2
    assert list(share.iterdir()) == []


NAMESPACE_SCRIPT = """\
import asyncio, os, subprocess, sys
from pathlib import Path
from checks.base import Level, RunLog
from checks.storage import StorageCheck, StorageOptions

folder = Path(sys.argv[1])
def run(*words): subprocess.run(words, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
run("mount", "--make-rprivate", "/")
assert os.readlink("/proc/self/ns/mnt") != sys.argv[2]
image, place = folder / "image", folder / "mounted"
with image.open("wb") as file: file.truncate(32 << 20)
run("mkfs.ext4", "-q", "-N", "64", "-m", "0", image)
place.mkdir()
run("mount", "-o", "loop", image, place)

async def main():
    check = StorageCheck(Level.DEEP, StorageOptions(path=place))
    default = StorageCheck(StorageCheck.default_level, StorageOptions(path=place).at_default_level())
    async def say(check=check):
        result = await check.probe(3.0, RunLog())
        low = [name for name, share in (result.facts.headroom if result.facts else {}).items() if share < 0.03]
        print(result.status.value, *result.causes, *low, *filter(None, [result.trigger_status]), flush=True)
    await say()
    with (place / "large").open("wb") as file:
        try:
            while True: file.write(bytes(1 << 20)); file.flush()
        except OSError: pass
    await say()
    await say(default)
    os.unlink(place / "large")
    for number in range(os.statvfs(place).f_favail): (place / f"small{number}").touch()
    await say()
    await say(default)
    for file in place.glob("small*"): file.unlink()
    run("fsfreeze", "-f", place)
    try:
        await say()
        print((await check.probe(3.0, RunLog())).sentence, flush=True)
        writing = StorageCheck(Level.DEEP, StorageOptions(path=place, writes=True).at_default_level())
        await say(writing)
        await say(writing)
    finally:
        run("fsfreeze", "-u", place)
    while None in (check._last_writer.returncode, writing._last_writer.returncode): await asyncio.sleep(0.05)
    await say()

asyncio.run(main())
run("umount", place)
"""


@pytest.mark.extended
@pytest.mark.slow
def test_full_and_hung_file_systems_are_unhealthy(tmp_path: Path) -> None:
    require_loop_device()
    command = ["unshare", "--mount", sys.executable, "-c", NAMESPACE_SCRIPT, str(tmp_path), os.readlink("/proc/self/ns/mnt")]  # noqa: PTH115
    process = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, timeout=240)
    assert process.stdout.splitlines() == [
        "healthy",
        "unhealthy disk_full disk",
        "unhealthy disk_full disk healthy",
        "unhealthy inodes_exhausted inodes",
        "unhealthy inodes_exhausted inodes healthy",
        "unhealthy timeout",
        f"{tmp_path}/mounted is hung: the previous probe is still blocked on it",
        *["unhealthy timeout healthy"] * 2,
        "healthy",
    ], process.stderr


@pytest.mark.parametrize(
    ("free_inodes", "expected"),
    [(99, ("/srv has 1.0 MiB free, 100% of its space", None)), (5, ("5% of its inodes", "inodes_almost_exhausted"))],
)
def test_inodes_are_mentioned_only_when_they_run_low(free_inodes: int, expected: tuple[str, str | None]) -> None:
    facts = StorageFacts(1 << 20, 100.0, free_inodes, 1 << 20, free_inodes, 100)
    finding = StorageCheck(Level.DEEP, StorageOptions(path=Path("/srv")))._evaluate({"mounted": True}, facts, Level.DEEP)
    assert (expected[0] in finding.sentence, finding.cause) == (True, expected[1])


def test_relative_path_is_refused() -> None:
    with pytest.raises(ValidationError, match="expected an absolute path"):
        StorageOptions(path=Path("data"))
