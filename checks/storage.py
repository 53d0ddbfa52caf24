"""Check that a file system, such as a data disk or a network share, is mounted, accepts writes in time and has free space.

A share whose server is gone can block any process that accesses it indefinitely, and no signal interrupts that. A separate process
therefore makes the access. While a read or a write still hangs, no other is started, and the check does not wait for it.
"""

from __future__ import annotations

import asyncio
import errno
import json
import os
import signal
import sys
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Annotated, ClassVar

from pydantic import AfterValidator, Field

from agent.toolkit.text import clean, size_text
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Unit
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, degraded, healthy, unhealthy
from checks.network import ProbeFailed, Progress, Reason, TargetCheck

_CHECK_NUMBERS = count(1)
PROGRAM = """\
import json, os, sys
path, test_file, must_exist = sys.argv[1:]
result = {}
try:
    while not must_exist:
        try:
            os.lstat(path)
            break
        except FileNotFoundError:
            path, test_file = os.path.dirname(path), ""
    stats = os.statvfs(path)
    result = {"mounted": os.path.ismount(path), "blocks": [stats.f_bavail, stats.f_blocks, stats.f_frsize]}
    result["inodes"] = [stats.f_favail, stats.f_files]
    if test_file:
        print(json.dumps(result | {"writes": True}), flush=True)
        file = os.path.join(path, test_file)
        if os.path.lexists(file):
            os.unlink(file)
        handle = os.open(file, os.O_CREAT | os.O_EXCL | os.O_WRONLY | os.O_NOFOLLOW, 0o600)
        try:
            os.write(handle, b"quorate")
            os.fsync(handle)
        finally:
            os.close(handle)
            os.unlink(file)
except OSError as error:
    result |= {"error": error.strerror, "errno": error.errno}
print(json.dumps(result))
"""


def _validate_absolute(path: Path) -> Path:
    if not path.is_absolute():
        raise ValueError("expected an absolute path")
    return path


Percent = Annotated[float, Field(ge=0, le=100)]


class StorageOptions(DefaultLevelOptions):
    """Options of `type: storage`."""

    path: Annotated[Path, AfterValidator(_validate_absolute)]
    """The mount point, or a directory on the file system."""
    mounted: bool = True
    """Require `path` to be a mount point."""
    must_exist: bool = True
    """If false, test the nearest parent directory while `path` is missing. It is false by default for a member's data directory."""
    writes: bool = True
    """readiness: test a write, with a small file that is removed at once. A check without `level` does so only if this key is set."""
    degraded_below_percent: Percent = 10.0
    """deep: report degraded if less than this percentage of space or inodes is free."""
    unhealthy_below_percent: Percent = 3.0
    """deep: report unhealthy if less than this percentage of space or inodes is free."""


@dataclass(frozen=True, slots=True)
class StorageFacts(Facts):
    """Free space and free inodes."""

    free_bytes: int
    room_percent: float
    inodes_percent: float
    size_bytes: int
    free_inodes: int
    inodes: int
    """0 on a file system that creates inodes on demand."""

    @property
    def headroom(self) -> dict[str, float | None]:
        return {"disk": self.room_percent / 100 if self.size_bytes else None, "inodes": self.inodes_percent / 100 if self.inodes else None}


MEASUREMENTS: tuple[Measurement[StorageFacts], ...] = (
    Measurement("free", Unit.BYTES, "Space that is available to ordinary users.", lambda f: f.free_bytes, is_key=True, title="available"),
    Measurement("size", Unit.BYTES, "Size of the file system.", lambda f: f.size_bytes),
    Measurement("free_inodes", Unit.NONE, "Free inodes, if their number is fixed.", lambda f: f.free_inodes if f.inodes else None),
    Measurement("inodes", Unit.NONE, "All inodes, if their number is fixed.", lambda f: f.inodes or None),
)


class StorageCheck(TargetCheck[StorageOptions]):
    """Probes one file system."""

    kind: ClassVar[str] = "storage"
    options_model: ClassVar[type[CheckOptions]] = StorageOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "storage"
    default_level: ClassVar[Level] = Level.DEEP
    option_levels: ClassVar = {Level.READINESS: ("writes",), Level.DEEP: ("degraded_below_percent", "unhealthy_below_percent")}
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a file system: mount, write test, free space and free inodes"
    example: ClassVar[str] = """\
shared-files:
  type: storage                        # a data disk or a network share
  level: deep
  path: /srv/shared
  mounted: true                        # require path to be a mount point
  must_exist: true                     # false: test the nearest parent directory while path is missing
  writes: true                         # readiness: test a write, with a small file that is removed at once
  degraded_below_percent: 10           # deep: degraded if less space or fewer inodes are free
  unhealthy_below_percent: 3
  every: 1m
"""

    def __init__(self, level: Level, options: StorageOptions) -> None:
        super().__init__(level, options, str(options.path))
        self._last_process: asyncio.subprocess.Process | None = None
        self._last_writer: asyncio.subprocess.Process | None = None
        self._test_file = f".quorate-check-{os.uname().nodename}-{os.getpid()}-{next(_CHECK_NUMBERS)}"
        """Unique, because other nodes may check the same share. A run removes what an interrupted run has left."""

    async def _probe_target(self, progress: Progress) -> Result:
        options = self.options
        hung = ProbeFailed(Reason.TIMEOUT, f"{options.path} is hung: the previous probe is still blocked on it")
        if _is_running(self._last_process) and self._last_process is not self._last_writer:
            raise hung
        if _is_running(self._last_writer):
            await self._access("", progress)
            raise hung
        # A write test needs a permission that the agent may lack, so the default level does not imply one.
        writes = options.writes and (not options.has_default_level or "writes" in options.model_fields_set)
        output = await self._access(self._test_file if writes and self.level is not Level.LIVENESS else "", progress)
        facts = _parse_facts(output)
        return self._evaluate(output, facts, self.level).result(facts)

    async def _access(self, test_file: str, progress: Progress) -> dict[str, object]:
        """Run PROGRAM and return its last report. The first precedes the write test, which may hang."""
        options = self.options
        progress.enter("accessing the file system")
        process = self._last_process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-I", "-S", "-c", PROGRAM, str(options.path), test_file, "yes" if options.must_exist else ""),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
            env={},
        )
        assert process.stdout is not None
        try:
            output: dict[str, object] = json.loads(await process.stdout.readline() or b"{}")
            if options.has_default_level:
                progress.trigger_status = self._evaluate(output, _parse_facts(output), Level.LIVENESS).status
            if output.pop("writes", False):
                self._last_writer = process
                output = json.loads(await process.stdout.readline() or b"{}")
            await process.wait()
        finally:
            if process.returncode is None:
                with suppress(ProcessLookupError):
                    os.kill(process.pid, signal.SIGKILL)  # it exits when the kernel lets it; do not wait
        return output

    def _evaluate(self, output: dict[str, object], facts: StorageFacts | None, level: Level) -> Finding:
        options = self.options
        error = clean(str(output.get("error", "no response")))
        if facts is None:
            return unhealthy(Cause.FILE_SYSTEM_ERROR, f"cannot access {options.path}: {error}")
        if options.mounted and not output["mounted"]:
            return unhealthy(Cause.NOT_MOUNTED, f"nothing is mounted at {options.path}; if it is an ordinary directory, set mounted: false")
        lowest_percent = min(facts.room_percent, facts.inodes_percent)
        full = Cause.DISK_FULL
        almost_full = Cause.DISK_ALMOST_FULL
        if facts.inodes_percent < facts.room_percent and facts.inodes_percent <= options.degraded_below_percent:
            sentence = f"{options.path} has {lowest_percent:.0f}% of its inodes free"
            full = Cause.INODES_EXHAUSTED
            almost_full = Cause.INODES_ALMOST_EXHAUSTED
        elif facts.free_bytes == 0:
            sentence = f"{options.path} is full, with 0 B free"
        else:
            sentence = f"{options.path} has {size_text(facts.free_bytes)} free, {facts.room_percent:.0f}% of its space"
        if "error" in output:
            cause = full if output.get("errno") in {errno.ENOSPC, errno.EDQUOT} else Cause.FILE_SYSTEM_ERROR
            return unhealthy(cause, f"cannot write to {options.path}: {error}")
        if level is not Level.DEEP or lowest_percent >= options.degraded_below_percent:
            return healthy(sentence)
        if lowest_percent < options.unhealthy_below_percent:
            return unhealthy(full, f"{sentence} (unhealthy_below_percent: {options.unhealthy_below_percent:g})")
        return degraded(almost_full, f"{sentence} (degraded_below_percent: {options.degraded_below_percent:g})")


def _is_running(process: asyncio.subprocess.Process | None) -> bool:
    return process is not None and process.returncode is None


def _parse_facts(output: dict[str, object]) -> StorageFacts | None:
    """Return the facts in the helper process's output, or None if the file system could not be accessed."""
    blocks = output.get("blocks")
    inodes = output.get("inodes")
    if not isinstance(blocks, list) or not isinstance(inodes, list):
        return None
    free, total, block_bytes = blocks
    return StorageFacts(free * block_bytes, _percent(free, total), _percent(*inodes), total * block_bytes, inodes[0], inodes[1])


def _percent(free: int, total: int) -> float:
    """Return the free share in percent. A file system that creates inodes on demand reports 0 of 0, which counts as 100."""
    return 100.0 * free / total if total else 100.0
