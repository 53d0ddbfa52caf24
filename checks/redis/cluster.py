"""Reads the state of a Redis Cluster, as one of its nodes sees it."""

from __future__ import annotations

from checks.base import Status
from checks.findings import Cause, Finding, degraded, unhealthy
from checks.network import Progress
from checks.redis.client import Refused, Session

SLOTS = 16384


async def cluster_findings(session: Session, progress: Progress) -> list[Finding]:
    """Return what is wrong with the cluster."""
    progress.enter("reading CLUSTER INFO")
    try:
        reply = await session.execute("CLUSTER", "INFO")
    except Refused as error:
        return [error.failure.finding._replace(status=Status.UNKNOWN)]
    values = {name: value for name, _, value in (line.partition(":") for line in reply.splitlines())}
    working = values.get("cluster_slots_ok", "")
    slots = f"{working} of {SLOTS} slots have a working primary" if working.isdecimal() else "its slots are unknown"
    if values.get("cluster_state") != "ok":
        return [unhealthy(Cause.CLUSTER_DOWN, f"the cluster is down: {slots}")]
    if working != str(SLOTS):
        return [degraded(Cause.PRIMARY_DOWN, f"the cluster is up, but only {slots}")]
    return []
