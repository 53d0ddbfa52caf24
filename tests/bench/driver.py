"""The interface of a contender's driver, so that one loop can run all contenders."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

from tests.bench.faults import Fault

START_TIMEOUT_S = 90.0


class Driver(ABC):
    """Runs one product for one benchmark run. Call `close`, or use it as a context manager, to remove everything."""

    @abstractmethod
    def start(self) -> None:
        """Start everything. Wait until the first host is the primary, all others are healthy standbys, and the client can write."""

    @property
    @abstractmethod
    def ledger(self) -> Path:
        """The file with the client's acknowledged writes."""

    @property
    @abstractmethod
    def samples(self) -> Sequence[Path]:
        """The files that record when each member accepted writes or had the VIP. Some may not exist yet."""

    @abstractmethod
    def read_row_ids(self, name: str) -> frozenset[int] | None:
        """Return the IDs of the client's rows on this member, or None if it does not respond or the service stores no rows."""

    @abstractmethod
    def inject(self, fault: Fault) -> None:
        """Inject the fault on the host of the initial primary."""

    @abstractmethod
    def close(self) -> None:
        """Stop all processes and remove all files."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()
