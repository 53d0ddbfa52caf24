"""A query storm: many clients that keep the primary's CPU busy, and follow the primary after a failover.

The members share one core meanwhile, so that a storm is equally severe on every machine and leaves the other cores to the measurement.
"""

import os
import sys
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from tests.lab.host import LabHost
from tests.lab.network import ROOT, Host
from tests.lab.priority import set_cpu_share

UNIT = "storm"
QUERY = "DO $$ BEGIN FOR i IN 1..1000000 LOOP END LOOP; END $$\n"
LIFETIME_S = 1800


def start(client: Host, members: Collection[LabHost], directory: Path, per_core: int) -> None:
    """Keep this many queries running. Redis runs one at a time, so it gets as many clients, whose scripts take 10 ms each."""
    addresses = [host.address for host in members]
    first = next(iter(members))
    if first.server is None:
        command = [sys.executable, "-m", "tests.lab.measurement.redis_load", "storm", str(per_core), *addresses]
    else:
        target = f"{first.conninfo(','.join(addresses))} target_session_attrs=read-write"
        command = pgbench_command(first.server.bin_dir, target, directory, per_core)
    set_cpu_share(reduced=True)
    confine(_processes_of(members), last_core())
    client.start_unit(UNIT, command, directory / "storm.log", {"PYTHONPATH": str(ROOT), "QUORATE_NODE": client.name})


def stop(client: Host, members: Iterable[LabHost]) -> None:
    client.stop_unit(UNIT)
    confine(_processes_of(members), os.sched_getaffinity(0))
    set_cpu_share(reduced=False)


def pgbench_command(bin_dir: Path, conninfo: str, directory: Path, clients: int) -> list[str]:
    script = directory / "storm.sql"
    script.write_text(QUERY, encoding="ascii")
    return [str(bin_dir / "pgbench"), "-n", "-f", str(script), "-c", str(clients), "-T", str(LIFETIME_S), conninfo]


def last_core() -> set[int]:
    return {max(os.sched_getaffinity(0))}


def threads_of(pids: Iterable[int]) -> list[int]:
    return [int(thread.name) for pid in pids for thread in Path(f"/proc/{pid}/task").glob("*")]


def confine(pids: Iterable[int], cores: set[int]) -> None:
    """Make these processes and their future children run only on these cores."""
    for pid in pids:
        with suppress(OSError):  # it has just ended
            for thread in threads_of([pid]):
                with suppress(ProcessLookupError):
                    os.sched_setaffinity(thread, cores)


def _processes_of(hosts: Iterable[LabHost]) -> list[int]:
    return [pid for host in hosts if host.is_up for pid in host.host.processes()]
