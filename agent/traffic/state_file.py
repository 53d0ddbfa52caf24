"""A split's state on this node's disk, from which the agent continues while the coordinator is down or has lost its data."""

from __future__ import annotations

from pathlib import Path

import structlog

from agent.policies.traffic import SplitState
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.files import StorageError, make_private_dir, replace_file
from agent.toolkit.threads import JobTimeout, Worker

log = structlog.get_logger()

TIMEOUT_S = 2.0


class StateFile:
    """The file that stores a split's state. A failing disk never stops a change of the weights."""

    def __init__(self, directory: Path, split: str) -> None:
        self._path = directory / "traffic" / f"{split}.json"
        self._worker = Worker(f"traffic {split}")
        self._saved = SplitState()
        self.problem = ""

    async def load(self) -> SplitState:
        try:
            self._saved = loads(SplitState, await self._worker.run(lambda _: self._path.read_bytes(), TIMEOUT_S))
        except FileNotFoundError:
            pass
        except (OSError, CodecError, JobTimeout) as error:
            log.warning("traffic.state_failed", path=str(self._path), reason=str(error))
        return self._saved

    async def save(self, state: SplitState) -> None:
        def write(_: object) -> None:
            make_private_dir(self._path.parent)
            replace_file(self._path, dumps(state), durable=True)

        if state == self._saved:
            return
        try:
            await self._worker.run(write, TIMEOUT_S)
            self._saved = state
            self.problem = ""
        except (StorageError, JobTimeout) as error:
            problem = str(error) if isinstance(error, StorageError) else f"cannot write {self._path}: the disk does not respond"
            if problem != self.problem:
                log.warning("traffic.state_failed", path=str(self._path), reason=problem)
            self.problem = problem

    def close(self) -> None:
        self._worker.stop()
