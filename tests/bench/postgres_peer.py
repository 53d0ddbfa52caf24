"""The base class for the drivers of other Postgres failover tools. They run on a testbed, and are queried with psql."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from pathlib import Path

from tests.bench.driver import START_WITHIN_S, Driver
from tests.bench.faults import Fault
from tests.bench.scene import LEADER, Scene
from tests.lab.network import LabFailed
from tests.lab.template import SQL
from tests.polling import eventually

ROLES_SQL = ("CREATE ROLE plain LOGIN", "CREATE ROLE quorate_rewind LOGIN")
"""The roles that the lab's tables are granted to."""


class PostgresPeer(Driver):
    """Drives a Postgres failover tool. `agent_units` are the units that the fault `agent_killed` kills."""

    agent_units: tuple[str, ...]

    def __init__(self, scene: Scene) -> None:
        self.scene = scene

    def start(self) -> None:
        self.start_service()
        self.scene.start_client()
        eventually(lambda: self.ledger.exists() and self.ledger.stat().st_size > 0, START_WITHIN_S, "the first row is acknowledged")

    @abstractmethod
    def start_service(self) -> None:
        """Do everything that `start` does, except starting the client."""

    @property
    def ledger(self) -> Path:
        return self.scene.client_folder / "ledger"

    @property
    def samples(self) -> Sequence[Path]:
        return (self.scene.client_folder / "samples",)

    def present(self, name: str) -> frozenset[int] | None:
        rows = self.scene.psql(name, "SELECT id FROM lab_ledger")
        return None if rows is None else frozenset(int(row) for row in rows.split())

    def do(self, fault: Fault) -> None:
        self.scene.do(fault, self.agent_units)

    def close(self) -> None:
        self.scene.close()

    def make_tables(self) -> None:
        """Create the ledger table and the sampler's row on the initial primary."""
        for statement in (*ROLES_SQL, *SQL):
            if self.scene.psql(LEADER, statement) is None:
                raise LabFailed(f"the primary refused: {statement[:60]}")

    def wait_streaming(self) -> None:
        eventually(lambda: self.scene.streaming() == len(self.scene.hosts) - 1, START_WITHIN_S, "both standbys stream")
