"""The clients' writes to the simulated servers, their replication, and their acknowledgement."""

from agent.decision.view import ServiceState
from tests.simulator.clocks import UNIX_TIME_S
from tests.simulator.cluster import Cluster
from tests.simulator.invariants import Invariants
from tests.simulator.postgres import Database, WalSender

SENDER_TIMEOUT_S = 6.0
"""A walsender is dropped after its standby has not replied for this long."""
IDLE_RECORD_STEPS = 20
"""An idle primary writes a record in one of this many steps, as for a checkpoint or a replication PING."""


class Replication:
    """Advances writes, streaming and acknowledgements for all databases of a cluster, one step at a time."""

    def __init__(self, cluster: Cluster, invariants: Invariants) -> None:
        self.cluster = cluster
        self.invariants = invariants
        self._write_count = 0
        self._sender_count = 0

    def step(self) -> None:
        """Advance one step: clients write, standbys receive and reply, and commits are acknowledged."""
        databases = [host.database for host in self.cluster.members]
        self.invariants.writes.on_step()
        for database in databases:
            if database.is_writable and not database.is_stopped and database.can_write_wal:
                self._write(database)
        for database in databases:
            self._receive(database)
        for database in databases:
            if database.is_running and not database.is_stopped:
                self._drop_senders(database)
            self.acknowledge(database)

    def _write(self, database: Database) -> None:
        """Append a client's write or, now and then while the clients are idle, a record without data, which has a negative number."""
        cluster = self.cluster
        self._write_count += 1
        if not cluster.is_idle and not any(start_s <= cluster.now_s < end_s for start_s, end_s in cluster.plan.idle_periods):
            database.log.append(self._write_count)
            cluster.written_wall_s[self._write_count] = UNIX_TIME_S + cluster.now_s
        elif self._write_count % IDLE_RECORD_STEPS == 0:
            database.log.append(-self._write_count)

    def _source(self, database: Database) -> Database | None:
        if database.state is not ServiceState.STANDBY or database.upstream is None or database.is_stopped or database.promoting is not None:
            return None
        host = self.cluster.hosts.get(database.upstream)
        if host is None or not host.is_up or host.is_frozen:
            return None
        return host.database

    def _receive(self, database: Database) -> None:
        source = self._source(database)
        name = database.host.name
        if source is None or not source.can_send_wal:
            database.receiving = False
            return
        network = self.cluster.network
        source_name = source.host.name
        if not network.can_send(source_name, name) or (not network.can_send(name, source_name) and not database.receiving):
            database.receiving = False
            return
        if not self._connect(database, source):
            database.receiving = False
            return
        if not database.receiving:
            self._sender_count += 1
            source.senders[name] = WalSender(
                self._sender_count, str(self.cluster.now_s), database.lsn, self.cluster.now_s, database.generation
            )
        database.receiving = True
        if not database.is_prefix_of(source):
            self.cluster.fail("one-history", f"{name} receives from {source_name}, whose history has diverged")
        if self.cluster.rng.random() < self.cluster.plan.stream_share and database.can_write_wal and not database.is_starved:
            database.receive_from(source)
        sender = source.senders.get(name)
        if sender is not None and network.can_send(name, source_name) and database.stalled_since_s is None:
            sender.flushed_lsn = database.lsn
            sender.reply_stamp = str(self.cluster.now_s)
            sender.replied_s = self.cluster.now_s

    def _connect(self, database: Database, source: Database) -> bool:
        """Return whether the standby can stream from the source."""
        return source.accepts_standby(database) and (database.receiving or not source.is_stopping)

    def _drop_senders(self, database: Database) -> None:
        """Drop the walsenders of standbys that have disconnected. One that vanished without closing its connection takes a timeout."""
        for name, sender in list(database.senders.items()):
            other = self.cluster.hosts[name]
            is_streaming = other.database.receiving and other.database.upstream == database.host.name
            can_disconnect = other.is_up and not other.is_frozen and self.cluster.network.can_send(name, database.host.name)
            has_disconnected = can_disconnect and not is_streaming and not other.database.is_stopped
            has_timed_out = self.cluster.now_s - sender.replied_s > SENDER_TIMEOUT_S
            if has_disconnected or has_timed_out:
                del database.senders[name]

    def acknowledge(self, database: Database) -> None:
        """Let clients read what is visible, and acknowledge the writes that are safe, if the server is serving clients."""
        if not self.cluster.hosts[database.host.name].serves_clients:
            return
        writes = self.invariants.writes
        if database.is_unread:
            database.is_unread = False
            writes.on_read(database, database.log[: database.acknowledged_lsn])
        safe_lsn = database.lsn if self.cluster.plan.commits_locally else database.acknowledgeable_lsn()
        if safe_lsn > database.acknowledged_lsn:
            writes.on_acknowledged(database, database.log[database.acknowledged_lsn : safe_lsn])
            database.acknowledged_lsn = safe_lsn
