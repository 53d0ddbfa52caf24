"""Samples whether commits wait for the sync set. A scenario's script starts it on the primary's host, in the script's environment.

    python -m tests.lab.measurement.sync_standby_sampler > FILE    # runs until it is killed

Each line is a JSON object with the `sync_set` of the lease record, the members that are `synchronous` according to pg_stat_replication,
and whether the two agree (`is_protected`). Members are identified by address, because their `application_name` depends on the version.
"""

import json
import os
import time
from pathlib import Path

import psycopg
import yaml

from tests.lab.coordinators.base import Coordinator
from tests.lab.coordinators.client import Connection, local_server
from tests.lab.measurement.observer import LEASE_KEY, emit

INTERVAL_S = 0.02
TIMEOUT_S = 30
SYNCHRONOUS_SQL = "SELECT host(client_addr) FROM pg_stat_replication WHERE state = 'streaming' AND sync_state IN ('sync', 'quorum')"


def _read_sync_set(coordinator: Coordinator, connection: Connection) -> list[str]:
    return json.loads(coordinator.read(connection.send, LEASE_KEY)[0])["sync_set"] or []


def main() -> None:
    nodes = yaml.safe_load(Path(os.environ["QUORATE_CONFIG"]).read_text())["nodes"]
    names = {node["address"]: name for name, node in nodes.items()}
    server = local_server()
    with psycopg.connect(autocommit=True, connect_timeout=TIMEOUT_S) as postgres:
        while True:
            earlier_sync_set = _read_sync_set(*server)  # one standby may replace another between the requests
            synchronous = {names[address] for (address,) in postgres.execute(SYNCHRONOUS_SQL)}
            sync_set = _read_sync_set(*server)
            is_protected = bool(sync_set) and any(members and set(members) <= synchronous for members in (earlier_sync_set, sync_set))
            emit(sync_set=sync_set, synchronous=sorted(synchronous), is_protected=is_protected)
            time.sleep(INTERVAL_S)


if __name__ == "__main__":
    main()
