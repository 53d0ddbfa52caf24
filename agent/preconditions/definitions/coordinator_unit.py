"""Whether systemd brings back a Consul or etcd that runs on this host."""

from __future__ import annotations

import os
from collections.abc import Iterator

from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition
from agent.toolkit.system.systemd import unit_properties

_PROPERTIES = ("ActiveState", "UnitFileState", "Restart", "StartLimitIntervalUSec")


@precondition(
    Scope.NODE,
    Severity.INFO,
    consequence="no group might have a primary after a power cut",
    remedy="Run `quorate files config/systemd --to /etc/systemd/system` and `systemctl daemon-reload`, and remove any override",
    applies=lambda context: context.configuration.coordination.cluster and os.access("/run/systemd/system", os.F_OK),
    in_doctor=Severity.CRITICAL,
    every_s=60.0,
    confirm_s=0.0,
)
def coordinator_restarts(context: Context) -> Iterator[Observation]:
    """A Consul or etcd on the node's host starts at boot, and systemd never stops restarting it."""
    cluster = context.configuration.coordination.cluster
    assert cluster is not None
    unit = f"{cluster.kind}.service"
    facts = unit_properties(unit, _PROPERTIES)
    if facts.get("ActiveState") != "active":
        return
    if facts.get("UnitFileState") == "disabled":
        yield failed("boot", f"{unit} does not start when {context.node} boots", remedy=f"Run `systemctl enable {unit}`")
    if facts.get("Restart") not in ("always", "on-failure") or facts.get("StartLimitIntervalUSec") != "0":
        yield failed("restart", f"systemd gives up on {unit} on {context.node} if it fails to start, as it does without an address")
