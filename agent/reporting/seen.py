"""The state that the sender of a request may name, so that the request is refused once that state has changed. Pure.

A state consists of fields of its subject's JSON, so a client takes them from any response, also from that of an older agent.
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from agent.reporting.job_status import JobStatus
from agent.reporting.status import GroupStatus, RemediationStatus
from agent.reporting.traffic_status import TrafficStatus
from agent.toolkit.text import single_line

State = Mapping[str, object]


def group_state(group: GroupStatus) -> State:
    return {"leader": group.leader, "epoch": group.epoch, "paused": group.paused}


def split_state(split: TrafficStatus) -> State:
    return {"serial": split.serial}


def job_state(job: JobStatus) -> State:
    return {"step": job.step, "question": job.question}


def run_state(run: RemediationStatus) -> State:
    return {"state": run.state, "steps_taken": run.steps_taken}


def refusal_of(seen: State, current: State) -> str:
    """Return why a request that names `seen` is refused, or an empty string if that is still the state."""
    changes = [
        f"{name} was {_text(value)} and is now {_text(current.get(name))}" for name, value in seen.items() if current.get(name) != value
    ]
    return f"nothing was done, because the state has changed ({', '.join(changes)}). Check the status, and decide again" if changes else ""


def _text(value: object) -> str:
    return single_line(json.dumps(value, ensure_ascii=False), 80)
