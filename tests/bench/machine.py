"""What the figures were measured on and with: cores, memory, kernel, versions, load. Reads the machine, changes nothing."""

from __future__ import annotations

import os
import platform
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from agent import __version__
from tests.bench import parts
from tests.bench.results import Run
from tests.bench.services import Service
from tests.bench.table import Circumstances
from tests.install import needs
from tests.install.parts import find_program


def circumstances(service: Service, runs: Sequence[Run]) -> Circumstances:
    """Words for the head of the service's table. The days are those of the runs."""
    days = sorted({run.at[:10] for run in runs}) or ["never"]
    date = days[0] if days[0] == days[-1] else f"{days[0]} to {days[-1]}"
    return Circumstances(date, f"{os.cpu_count()} cores, {_memory_gib():.0f} GiB, Linux {platform.release()}", _versions(service))


def _memory_gib() -> float:
    lines = Path("/proc/meminfo").read_text(encoding="ascii").splitlines()
    return int(next(line for line in lines if line.startswith("MemTotal:")).split()[1]) / 2**20


PROGRAMS: Mapping[str, Callable[[], str]] = {
    "Patroni": lambda: _asked(parts.find_patroni()),
    "repmgr": lambda: _asked(parts.find_repmgr() and parts.POSTGRES_BIN / "repmgr"),
    "keepalived": lambda: _asked(find_program("keepalived")),
    "Consul": lambda: _asked(needs.find("Consul"), "version"),
    "Postgres": lambda: _asked(parts.POSTGRES_BIN / "postgres"),
    "Redis": lambda: _asked(needs.find("Redis")),
    "Traefik": lambda: _asked(needs.find("Traefik"), "version"),
}
"""The versions of what the services' tables name."""


def _versions(service: Service) -> str:
    found = {"quorate": __version__, **{name: PROGRAMS[name]() for name in service.programs}}
    return ", ".join(f"{name} {version}" for name, version in found.items())


def _asked(program: Path | None, word: str = "--version") -> str:
    return "is not here" if program is None else parts.version_of([str(program), word])


def notes(runs: Sequence[Run], left_out: str) -> list[str]:
    """What a reader has to know to judge the figures."""
    loads = sorted(run.load for run in runs) or [0.0]
    told = [
        "Downtime in seconds, median (min-max): the client's longest gap after the fault. It sends a request every 20 ms.",
        f"Load average at the end of each run: {loads[0]:.1f} to {loads[-1]:.1f} (median {loads[len(loads) // 2]:.1f}).",
    ]
    cores = os.cpu_count() or 1
    if loads[len(loads) // 2] > cores:
        told.append(
            f"The {cores} cores were overloaded, so short times mostly show waiting for a CPU. "
            "Measure on an idle machine before quoting them."
        )
    blind = sum(not run.counts for run in runs)
    if blind:
        told.append(f"{blind} runs were discarded, because their sampler was late by more than 1 s in total.")
    return [*told, left_out] if left_out else told
