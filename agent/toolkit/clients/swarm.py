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
    constraints: frozenset[str] = frozenset()

    @property
    def is_serving(self) -> bool:
        return self.state == "running" and self.desired_state in ("running", "complete")  # the latter is a job's


@dataclass(frozen=True, slots=True)
class SwarmService:
    """`tasks` include those that have ended, as far as Swarm's task history reaches."""

    identity: str
    is_job: bool
    replicas: int | None
    """How many tasks should run at once, or None if there is one for each node."""
    required_completions: int
    """How many tasks of a replicated job must succeed."""
    completions: int
    constraints: frozenset[str]
    is_update_paused: bool
    tasks: tuple[Task, ...] = ()
    paused_tasks: frozenset[str] = frozenset()
    """The IDs of the tasks whose containers are known to be paused. Swarm reports them as running."""
    absent_nodes: frozenset[str] = frozenset()
    """The IDs of the nodes that are down or drained."""

    @property
    def serving(self) -> int:
        """The number of replicas that serve. Swarm's own count includes the tasks on dead nodes."""
        return len({task.slot for task in self.tasks if task.is_serving and task.identity not in self.paused_tasks})

    @property
    def expected(self) -> int:
        """The number of replicas that should serve. Swarm's own count omits the nodes on which it has given up."""
        if self.replicas is None:
            wanted = (task for task in self.tasks if task.desired_state in ("ready", "running", "complete") and task.state != "complete")
            return len({task.slot for task in wanted} | (self.stopped_nodes - self.absent_nodes))
        return min(self.replicas, max(0, self.required_completions - self.completions)) if self.is_job else self.replicas

    @property
    def stopped_nodes(self) -> set[str]:
        """The nodes of a global service whose newest task has ended by itself, under the present constraints."""
        ends = ("failed", "rejected") if self.is_job else ("failed", "rejected", "complete")
        stopped = (task for task in self._newest_tasks() if task.state in ends and task.constraints == self.constraints)
        return {task.slot for task in stopped} if self.replicas is None else set()

    @property
    def is_completed(self) -> bool:
        """It is a job, and all its tasks have succeeded."""
        return self.is_job and self.completions > 0 and self.expected == 0

    @property
    def error(self) -> str:
        """Why the newest task of a replica does not serve, if that is known."""
        paused = "a container is paused" if self.paused_tasks else ""
        return next((task.error for task in self._newest_tasks() if task.error), paused)

    def _newest_tasks(self) -> list[Task]:
        return list({task.slot: task for task in sorted(self.tasks, key=lambda task: task.created_wall_s)}.values())


def parse_service(details: Any) -> SwarmService:
    mode = details["Spec"]["Mode"]
    replicas = None if "Global" in mode or "GlobalJob" in mode else int(details["ServiceStatus"]["DesiredTasks"])
    return SwarmService(
        identity=str(details["ID"]),
        is_job="ReplicatedJob" in mode or "GlobalJob" in mode,
        replicas=replicas,
        required_completions=int((mode.get("ReplicatedJob") or {}).get("TotalCompletions") or replicas or 0),
        completions=int(details["ServiceStatus"].get("CompletedTasks") or 0),
        constraints=_constraints(details["Spec"]["TaskTemplate"]),
        is_update_paused=(details.get("UpdateStatus") or {}).get("State") in ("paused", "rollback_paused"),
    )


def is_absent(node: Any) -> bool:
    """Return whether Swarm runs no tasks on a node, because it is down or drained."""
    return bool(node["Status"]["State"] == "down" or node["Spec"]["Availability"] == "drain")


def _constraints(task_definition: Any) -> frozenset[str]:
    return frozenset(map(str, (task_definition.get("Placement") or {}).get("Constraints") or ()))


def parse_task(details: Any) -> Task:
    return Task(
        identity=str(details["ID"]),
        slot=str(details.get("Slot") or details.get("NodeID")),
        revision=hash(json.dumps(details["Spec"], sort_keys=True)),
        created_wall_s=datetime.fromisoformat(details["CreatedAt"]).timestamp(),
        state=str(details["Status"]["State"]),
        desired_state=str(details["DesiredState"]),
        error=str(details["Status"].get("Err") or ""),
        constraints=_constraints(details["Spec"]),
    )
