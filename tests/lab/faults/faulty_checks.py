"""A check plugin that misbehaves on request. `install` makes it available as each of TYPES, and adds two types that cannot be imported."""

import asyncio
import ctypes
import os
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import ClassVar

from checks.base import Check, CheckOptions, Level, Result, RunLog, Status

TYPES = ("faulty", "faulty2", "faulty3", "faulty4")
LEAKED_MEMORY: list[bytes] = []


def hold_the_gil() -> None:
    re.fullmatch(r"(a+)+b", "a" * 64)


def spin() -> None:
    while True:
        pass


def exhaust_memory() -> None:
    while True:
        LEAKED_MEMORY.append(bytes(64 << 20))


def abort_with_a_child() -> None:
    child = subprocess.Popen(["/bin/sleep", "600"], start_new_session=True)
    Path(os.environ["FAULTY_CHILD_FILE"]).write_text(str(child.pid), encoding="ascii")
    os.abort()


FAULTS: dict[str, Callable[[], object]] = {
    "none": lambda: None,
    "sleep": lambda: time.sleep(60),
    "nap": lambda: time.sleep(1.5),
    "gil": hold_the_gil,
    "spin": spin,
    "abort": os.abort,
    "abort_with_a_child": abort_with_a_child,
    "segfault": lambda: ctypes.string_at(0),
    "exit": lambda: sys.exit(3),
    "memory": exhaust_memory,
    "leak": lambda: LEAKED_MEMORY.append(b"x" * (140 << 20)),
    "threads": lambda: [threading.Thread(target=time.sleep, args=(600,)).start() for _ in range(100)],
    "children": lambda: [subprocess.Popen(["/bin/sleep", "600"]) for _ in range(100)],
    "raise": lambda: {}["missing"],
    "print": lambda: sys.stdout.write("noise\n" * 50_000),
}


class FaultyOptions(CheckOptions):
    fault: str = "none"
    in_thread: bool = False
    while_exists: Path | None = None
    """If given, the fault happens only while this file exists."""
    wait_s: float = 0.0
    """Time that the target takes to reply. Like a real check, this one is unhealthy if its timeout expires first."""


class FaultyCheck(Check[FaultyOptions]):
    """A check that fails as configured. Its message is the pid of the process that ran it."""

    kind: ClassVar[str] = "faulty"
    options_model: ClassVar[type[CheckOptions]] = FaultyOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "storage"

    async def probe(self, timeout_s: float, log: RunLog) -> Result:
        options = self.options
        log.add(f"fault: {options.fault}")
        if options.while_exists is None or options.while_exists.exists():
            if options.in_thread:
                await asyncio.to_thread(FAULTS[options.fault])
            else:
                FAULTS[options.fault]()
        try:
            async with asyncio.timeout(timeout_s):
                await asyncio.sleep(options.wait_s)
        except TimeoutError:
            return Result(Status.UNHEALTHY, "timed out")
        return Result(Status.HEALTHY, str(os.getpid()))


def install(directory: Path) -> None:
    """Write a distribution into `directory`, which then has to be on the module search path."""
    metadata = directory / "faulty_checks-1.0.dist-info"
    metadata.mkdir(parents=True)
    (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: faulty-checks\nVersion: 1.0\n", encoding="ascii")
    classes = dict.fromkeys(TYPES, "faulty_checks:FaultyCheck") | {"faulty_import": "faulty_import:Check", "missing": "missing:Check"}
    entry_points = "".join(f"{kind} = {target}\n" for kind, target in classes.items())
    (metadata / "entry_points.txt").write_text(f"[quorate.checks]\n{entry_points}", encoding="ascii")
    (directory / "faulty_checks.py").write_bytes(Path(__file__).read_bytes())
    (directory / "faulty_import.py").write_text("import os\nos.abort()\n", encoding="ascii")


if __name__ == "__main__":
    install(Path(sys.argv[1]))
