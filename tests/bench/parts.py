"""The programs that the bench compares with, and how they come onto this machine. Only `make bench` gets them, never `make test`.

Patroni goes into an environment of its own in the cache, so that nothing of it meets quorate's. repmgr is Debian's package beside
Postgres 15; both are installed on the machine, after a question. Redis Sentinel is Redis itself. Who needs what cannot be had is left out
by name.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from tests.bench.contenders import Contender, Product
from tests.bench.services import POSTGRES
from tests.install import needs, system
from tests.install.parts import CannotObtain, Missing, Part, Say, cache_bin, run

PATRONI = "patroni[consul,psycopg3]>=4.1,<4.2"
FOR_ALL = ("Consul", "nftables", "iproute2")
"""Parts that every contender's stage needs."""
POSTGRES_BIN = Path("/usr/lib/postgresql/15/bin")


def _patroni_venv() -> Path:
    return cache_bin().parent / "patroni-4.1"


def find_patroni() -> Path | None:
    """The program in its environment; None: not there, or it does not run."""
    program = _patroni_venv() / "bin" / "patroni"
    if not program.exists():
        return None
    done = subprocess.run([program, "--version"], check=False, capture_output=True, timeout=240)
    return program if done.returncode == 0 else None


def _obtain_patroni(_say: Say) -> None:
    shutil.rmtree(_patroni_venv(), ignore_errors=True)
    run(sys.executable, "-m", "venv", str(_patroni_venv()), timeout_s=120)
    python = str(_patroni_venv() / "bin" / "python")
    run(python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-input", PATRONI, error_mark="ERROR")


def find_repmgr() -> Path | None:
    program = POSTGRES_BIN / "repmgrd"
    return program if program.exists() else None


PARTS: Mapping[Product, Part] = {
    Product.PATRONI: Part(
        name="Patroni 4.1",
        purpose="measure it beside quorate",
        how=f"let make bench install {PATRONI} from PyPI",
        find=find_patroni,
        obtain=_obtain_patroni,
        cost="installing it from PyPI into an environment of its own in the cache (about 10 s)",
    ),
    Product.REPMGR: Part(
        name="repmgr 5.3",
        purpose="measure repmgrd beside quorate",
        how="as root: apt-get install postgresql-15-repmgr",
        find=find_repmgr,
        obtain=lambda say: system.install(("postgresql-15-repmgr",), say),
        cost="apt-get install postgresql-15-repmgr (about 10 s; nothing of it starts)",
    ),
    Product.KEEPALIVED: needs.PARTS["keepalived"],
}


def parts_of(contender: Contender) -> list[Part]:
    """What this contender needs beside what all need: its service, and the product if it is a peer."""
    service = needs.PARTS[contender.service.part]
    if contender.service is POSTGRES:  # the very one that repmgr is built for, for all
        service = replace(
            service,
            find=lambda: POSTGRES_BIN if (POSTGRES_BIN / "initdb").exists() else None,
            obtain=lambda say: system.install(("postgresql-15",), say),
            cost="apt-get install postgresql-15",
            stand_in=None,
        )
    return [service, *([PARTS[contender.product]] if contender.product in PARTS else [])]


def prepare(contenders: Sequence[Contender], say: Say) -> dict[str, Missing]:
    """Get what these need; the parts that could not be had, by name. CannotObtain when nobody can run without one."""
    os.environ["PG_BIN"] = str(POSTGRES_BIN)
    needs.use_cache()
    if lacking := needs.prepare(say, FOR_ALL):
        raise CannotObtain("; ".join(f"{each.part.left_out}: {each.cause} ({each.part.how})" for each in lacking))
    wanted = {part.name: part for contender in contenders for part in parts_of(contender)}
    missing = {name: needs.prepare_part(part, say) for name, part in wanted.items()}
    return {name: each for name, each in missing.items() if each is not None}


def version_of(command: list[str]) -> str:
    """The first version number in what a program says of itself."""
    said = subprocess.run(command, check=False, capture_output=True, text=True, timeout=240)
    found = re.search(r"\d+\.\d+(\.\d+)?", said.stdout + said.stderr)
    return found.group() if found else "of unknown version"
