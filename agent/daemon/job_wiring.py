"""Connects jobs to the agent. subsystems.py imports this module in a thread, once jobs are needed or requested."""

from __future__ import annotations

from agent.daemon.parts import Parts
from agent.daemon.status_service import StatusService
from agent.jobs.host import Host
from agent.jobs.service import Jobs
from agent.operations.groups import GroupOperations
from agent.traffic.service import Traffic


def build_jobs(parts: Parts, status: StatusService, traffic: Traffic) -> Jobs:
    groups = GroupOperations(parts.clock, parts.coordinator, parts.audit, parts.groups, parts.sentinel_groups)
    shared_args = (parts.node, parts.incarnation, parts.clock, parts.coordinator, parts.audit, parts.directory, parts.configuration)
    return Jobs(Host(*shared_args, groups, parts.groups, status.status, status.group, traffic.splits))
