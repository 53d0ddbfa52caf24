"""The dependencies that the agent passes to whatever acts on the results of checks."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from agent.coordination.coordinator import Coordinator
from agent.coordination.history import OutageReader
from agent.monitoring.result_exchange import ResultExchange
from agent.reporting.events import EventLog
from agent.toolkit.clock import Clock


@dataclass(frozen=True, slots=True)
class SubsystemContext:
    """The parts of the agent that traffic splits, remediations and notifications use. `directory` is this node's state directory."""

    node: str
    clock: Clock
    coordinator: Coordinator
    results: ResultExchange
    audit: EventLog
    directory: Path
    in_container: bool = False
    read_outages: OutageReader | None = None
