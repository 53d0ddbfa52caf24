"""The dependencies that the agent passes to traffic splits."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from agent.coordination.coordinator import Coordinator
from agent.monitoring.result_exchange import ResultExchange
from agent.reporting.events import EventLog
from agent.toolkit.clock import Clock


@dataclass(frozen=True, slots=True)
class TrafficContext:
    """The parts of the agent that splits use. `directory` is this node's state directory."""

    node: str
    clock: Clock
    coordinator: Coordinator
    results: ResultExchange
    audit: EventLog
    directory: Path
