"""Describes the machine and the versions that the benchmark runs on."""

import os
import platform
import re
import subprocess
from pathlib import Path

from agent import __version__
from tests.bench.parts import POSTGRES_BIN
from tests.bench.results import Machine
from tests.install import needs


def describe() -> Machine:
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    commands = {
        **{name: (needs.find(name), "--version") for name in ("Patroni", "repmgr", "keepalived", "Redis")},
        "Postgres": (POSTGRES_BIN / "postgres", "--version"),
        **{name: (needs.find(name), "version") for name in ("Traefik", "Consul")},
    }
    versions = {name: _version(str(program), argument) for name, (program, argument) in commands.items() if program is not None}
    return Machine(os.cpu_count() or 1, round(memory_gib), platform.release().partition("-")[0], {"quorate": __version__, **versions})


def _version(*command: str) -> str:
    """Return the first version number in the command's output."""
    result = subprocess.run(command, check=False, capture_output=True, text=True, timeout=240)
    match = re.search(r"\d+\.\d+(\.\d+)?", result.stdout + result.stderr)
    return match.group() if match else "of unknown version"


def cpu_ticks() -> tuple[int, int]:
    """Return the idle and the total clock ticks of all CPUs since boot."""
    counts = [int(value) for value in Path("/proc/stat").read_text(encoding="ascii").split()[1:9]]
    return counts[3] + counts[4], sum(counts)
