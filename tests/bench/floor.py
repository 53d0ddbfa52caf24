"""The floor of a switchover: the safe steps alone, with everything prepared, and with no agent and no lease.

The old primary has completed its shutdown and the successor has all its WAL before the promotion. The first commit waits for a standby.
"""

import shlex
import signal
import struct
import time
from collections.abc import Callable
from contextlib import ExitStack

import psycopg

from actions.instance_process import identify_process, parent_of, signal_process
from agent.watchdog.evidence import DbState, control_state
from tests.bench.run import sleep
from tests.lab.host import LabHost
from tests.lab.lab import Lab
from tests.lab.network import LabFailed
from tests.polling import WAIT_LIMIT_S

POLL_S = 0.003
CHECKPOINT_OFFSET = 32
"""Where pg_control has the LSN of the last checkpoint."""
RESTART_DELAY_S = 1.0
"""The old primary is restarted after this, so that it does not compete with the promotion."""
START = 'cd /; $AS_POSTGRES pg_ctl start -sw -D "$DATA" -l "$LOG" -o "-c config_file=$CONF -c cluster_name=quorate/{node}" > /dev/null'


def wait_until(condition: Callable[[], object]) -> None:
    deadline_s = time.monotonic() + WAIT_LIMIT_S
    while not condition():
        if time.monotonic() > deadline_s:
            raise LabFailed("a step of the switchover without an agent timed out")
        sleep(POLL_S)


class Server:
    """An open session on one member."""

    def __init__(self, host: LabHost, stack: ExitStack) -> None:
        self.host = host
        self.data_dir = host.server.data_dir
        self._connection = stack.enter_context(psycopg.connect(host.server.socket_dsn(), autocommit=True))

    def query(self, statement: str) -> object:
        cursor = self._connection.execute(statement)
        return (cursor.fetchone() or [None])[0] if cursor.description else None

    def configure(self, name: str, value: str) -> None:
        self.query(f"ALTER SYSTEM SET {name} = $${value}$$")
        self.query("SELECT pg_reload_conf()")


def switch_over(lab: Lab, old_host: LabHost, run_script: Callable[[LabHost, str], None]) -> None:
    """Promote the synchronous standby, and restart the old primary as its standby."""
    server_pids = lab.engine.processes(old_host)
    with ExitStack() as stack:
        servers = {f"quorate/{host.name}": Server(host, stack) for host in lab.members()}
        old = servers.pop(f"quorate/{old_host.name}")
        new = servers.pop(old.query("SELECT application_name FROM pg_stat_replication WHERE sync_state = 'sync'"))
        (third,) = servers.values()
        upstream = f"host={new.host.address} user=replicator password=replicator-pw"
        _prepare(new, third, old, upstream)
        postmaster = identify_process(next(pid for pid in server_pids if parent_of(pid) not in server_pids))
        old.query("CHECKPOINT")
        signal_process(postmaster, signal.SIGINT)
        wait_until(lambda: control_state(str(old.data_dir)) is DbState.SHUTDOWNED)
        (last_lsn,) = struct.unpack_from("=Q", (old.data_dir / "global/pg_control").read_bytes(), CHECKPOINT_OFFSET)
        wait_until(lambda: new.query(f"SELECT pg_last_wal_replay_lsn() - '0/0' > {last_lsn}"))
        new.configure("primary_conninfo", "")
        new.query("SELECT pg_promote(false)")
        sleep(RESTART_DELAY_S)
        wait_until(lambda: not lab.engine.processes(old_host))
    settings = shlex.quote(f"primary_conninfo = '{upstream}'\nprimary_slot_name = 'quorate_{old_host.name}'")
    run_script(old_host, f'$AS_POSTGRES touch "$DATA/standby.signal"; echo {settings} > "$DATA/postgresql.auto.conf"')
    run_script(old_host, START.format(node=old_host.name))


def _prepare(new: Server, third: Server, old: Server, upstream: str) -> None:
    for standby in (new, third):
        standby.query("SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots WHERE NOT active")
    for server in (old, third):
        new.query(f"SELECT pg_create_physical_replication_slot('quorate_{server.host.name}', true)")
    new.configure("synchronous_standby_names", f'"quorate/{third.host.name}"')
    third.configure("primary_conninfo", upstream)
    wait_until(lambda: new.query("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"))
