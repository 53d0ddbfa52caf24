"""The busy profile's disks, background load and timeouts. The engines supply its data and settings."""

import os
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from tests.lab.faults.throttled_disks import ThrottledDisks
from tests.lab.host import LabHost, disk_path, script_command
from tests.lab.measurement.postgres_client import Plan
from tests.lab.network import ROOT, Host, run_checked
from tests.lab.scenario import Busy, Scenario
from tests.lab.steps import Disk
from tests.polling import WAIT_LIMIT_S

BYTES_PER_SCALE = 17 << 20
SPARE_DATA_BYTES = 10 << 30
"""Room for WAL and for the tables that scripts create. The image files are sparse."""
SYSTEM_DISK_BYTES = 512 << 20
FLUSH_TIMEOUT_S = 900.0


def timeout_s(busy: Busy) -> float:
    """Return how long a script, or the wait for an event, may take. A base backup takes longer for a larger database."""
    return WAIT_LIMIT_S + busy.scale


def create_disks(busy: Busy, directory: Path) -> ThrottledDisks:
    """Mount a host's three disks. The data disk has room for a base backup beside the data."""
    sizes_bytes = {disk_path(directory, disk): SYSTEM_DISK_BYTES for disk in Disk}
    sizes_bytes[disk_path(directory, Disk.DATA)] = 2 * busy.scale * BYTES_PER_SCALE + SPARE_DATA_BYTES
    throttled = ThrottledDisks(directory, sizes_bytes)
    disk_path(directory, Disk.STATE).chmod(0o700)
    return throttled


def flush_data_disks(members: Sequence[LabHost]) -> None:
    """Write the copied data to disk, so that it does not delay the first commits."""
    run_checked(["sync", "-f", *(str(disk_path(host.directory, Disk.DATA)) for host in members)], timeout_s=FLUSH_TIMEOUT_S)


def patient_client(plan: Plan) -> Plan:
    """Return the client's configuration with longer timeouts, so that a slow commit does not count as an outage."""
    return replace(plan, timeout_s=1.0, sample_s=0.1)


def start_load(scenario: Scenario, client: Host, members: Sequence[LabHost], log: Path) -> None:
    """Start the background load on the client's host."""
    assert scenario.busy is not None
    addresses = [host.address for host in members]
    environment = {"PYTHONPATH": str(ROOT), "QUORATE_NODE": client.name}
    if scenario.engine == "redis":
        command = [sys.executable, "-m", "tests.lab.measurement.redis_load", "steady", *addresses]
    else:
        assert members[0].server is not None
        environment["PATH"] = f"{members[0].server.bin_dir}{os.pathsep}{os.environ['PATH']}"
        command = script_command(f"run_pgbench {scenario.busy.clients} {scenario.busy.transactions_per_s} {' '.join(addresses)}")
    client.start_unit("load", command, log, environment)
