"""A Swarm service and its tasks, as a manager lists them. Pure."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import datetime
from typing import Any


@dataclass(frozen=True, slots=True)
class Task:
    """One attempt to run a replica. Swarm restarts a replica by creating another task in its slot."""

    identity: str
    slot: str
    """The number of the replica or, in a global service, the ID of its node."""
    revision: int
    """Equal for tasks that were created from the same definition."""
    created_wall_s: float
    state: str
    """What its node last reported. It becomes `running` once the health check has passed, and stays so if the node dies."""
    desired_state: str
    error: str = ""

    @property
    def is_serving(self) -> bool:
        return self.state == "running" and self.desired_state in ("running", "complete")  # the latter is a job's


@dataclass(frozen=True, slots=True)
class SwarmService:
    """`tasks` include those that have ended, as far as Swarm's task history reaches."""

    identity: str
    expected: int
    is_update_paused: bool
    is_completed: bool
    """It is a job, and all its tasks have succeeded."""
    tasks: tuple[Task, ...] = ()

    @property
    def serving(self) -> int:
        """The number of replicas that serve. Swarm's own count includes the tasks on dead nodes."""
        return len({task.slot for task in self.tasks if task.is_serving})

    @property
    def error(self) -> str:
        """Why the newest task of a replica does not run, if Swarm says so."""
        newest = {task.slot: task for task in sorted(self.tasks, key=lambda task: task.created_wall_s)}
        return next((task.error for task in newest.values() if task.error), "")


def parse_service(details: Any) -> SwarmService:
    is_update_paused = (details.get("UpdateStatus") or {}).get("State") in ("paused", "rollback_paused")
    expected = int(details["ServiceStatus"]["DesiredTasks"])
    completed = int(details["ServiceStatus"].get("CompletedTasks") or 0)
    job = details["Spec"]["Mode"].get("ReplicatedJob")
    required = completed + expected if job is None else int(job.get("TotalCompletions") or expected)
    return SwarmService(str(details["ID"]), expected, is_update_paused, is_completed=completed >= max(1, required))


def parse_task(details: Any) -> Task:
    return Task(
        identity=str(details["ID"]),
        slot=str(details.get("Slot") or details.get("NodeID")),
        revision=hash(json.dumps(details["Spec"], sort_keys=True)),
        created_wall_s=datetime.fromisoformat(details["CreatedAt"]).timestamp(),
        state=str(details["Status"]["State"]),
        desired_state=str(details["DesiredState"]),
        error=str(details["Status"].get("Err") or ""),
    )
