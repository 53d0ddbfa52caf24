"""The base class for the drivers of other Postgres failover tools. They run on a testbed, and are queried with psql."""

from abc import abstractmethod
from collections.abc import Sequence
from pathlib import Path

from tests.bench.driver import START_TIMEOUT_S, Driver
from tests.bench.faults import Fault
from tests.bench.testbed import LEADER, Testbed
from tests.lab.engines.postgres_template import SQL
from tests.lab.network import LabFailed
from tests.polling import eventually

ROLES_SQL = ("CREATE ROLE plain LOGIN", "CREATE ROLE quorate_rewind LOGIN")
"""The roles that the lab's tables are granted to."""


class PostgresPeerDriver(Driver):
    """Drives a Postgres failover tool. `agent_units` are the units that the fault `agent_killed` kills."""

    agent_units: tuple[str, ...]

    def __init__(self, testbed: Testbed) -> None:
        self.testbed = testbed

    def start(self) -> None:
        self.start_service()
        self.testbed.start_client()
        eventually(lambda: self.ledger.exists() and self.ledger.stat().st_size > 0, START_TIMEOUT_S, "the first row is acknowledged")

    @abstractmethod
    def start_service(self) -> None:
        """Start Postgres and the failover tool, but not the client."""

    @property
    def ledger(self) -> Path:
        return self.testbed.client_dir / "ledger"

    @property
    def samples(self) -> Sequence[Path]:
        return (self.testbed.client_dir / "samples",)

    def read_row_ids(self, name: str) -> frozenset[int] | None:
        rows = self.testbed.psql(name, "SELECT id FROM lab_ledger")
        return None if rows is None else frozenset(int(row) for row in rows.split())

    def inject(self, fault: Fault) -> None:
        self.testbed.inject(fault, self.agent_units)

    def close(self) -> None:
        self.testbed.close()

    def make_tables(self) -> None:
        """Create the ledger table and the sampler's row on the initial primary."""
        for statement in (*ROLES_SQL, *SQL):
            if self.testbed.psql(LEADER, statement) is None:
                raise LabFailed(f"the primary refused: {statement[:60]}")

    def wait_streaming(self) -> None:
        eventually(lambda: self.testbed.count_streaming() == len(self.testbed.hosts) - 1, START_TIMEOUT_S, "both standbys stream")
