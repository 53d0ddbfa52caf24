"""Locate the processes of a plain service, and decide whether this node may run it. A service that cannot be fenced is not started."""

from __future__ import annotations

import asyncio
import os
import pwd
from collections.abc import Coroutine, Mapping
from pathlib import Path
from typing import Any

from actions.base import ActionError
from actions.program_service import privileges_for
from agent.configuration.sections.instances import Service as Section
from agent.toolkit.system.systemd import unit_properties
from agent.toolkit.threads import in_thread
from agent.watchdog.deadline import Target, TargetKind
from agent.watchdog.targets import can_kill, kill_target

MOUNTS = Path("/proc/self/mountinfo")
UNIT_PROPERTIES = ("LoadState", "ControlGroup", "Slice", "User", "Restart")
KILL_INTERVAL_S = 0.01
"""The interval between two kill attempts while systemd or Docker stops the service."""


def target_of(section: Section, fence_budget_s: float) -> Target | None:
    """Return where the service's processes are found: in its unit's cgroup, or by their working directory."""
    return _target_from(section, fence_budget_s, _unit_facts(section))


def _target_from(section: Section, fence_budget_s: float, facts: Mapping[str, str]) -> Target | None:
    if section.unit is not None:
        uid = _uid_of(facts["User"]) if facts else _owner_uid(section)
        return Target(str(cgroup_of(section.unit, MOUNTS, facts)), uid, fence_budget_s, kind=TargetKind.CGROUP.value)
    if section.directory is not None:
        return Target(str(section.directory), _owner_uid(section), fence_budget_s, kind=TargetKind.FOLDER.value)
    return None


def start_error_of(section: Section, target: Target | None) -> str:
    """Return why this node must not run the service and what to do about it, or "" if it may.

    `target` is where this agent and its watchdog expect its processes.
    """
    try:
        privileges_for(section.os_user)
    except ActionError as error:
        return str(error)
    facts = _unit_facts(section)
    if target is None or (section.unit is not None and not facts):
        return ""
    if _target_from(section, target.fence_budget_s, facts) != target:
        return "the user or control group of the service has changed since the agent started. Restart the agent"
    if section.unit is None or section.runs == "everywhere":
        return ""
    if problem := unit_problem(section.unit, facts):
        return problem
    if not can_kill(target):
        return (
            f"{section.unit} cannot be fenced because it runs as another user. Give the agent and the watchdog CAP_KILL, or run "
            "them as that user"
        )
    return ""


def unit_problem(unit: str, facts: Mapping[str, str]) -> str:
    """Return why the unit cannot be used with `runs: leader`, or ""."""
    if facts["LoadState"] == "not-found":
        return f"unit {unit} does not exist"
    if facts["Restart"] != "no":
        return f"{unit} has Restart={facts['Restart']}, so systemd would restart it after fencing. Set Restart=no"
    return ""


def autostart_problem(section: Section) -> str:
    """Return why systemd would start a unit with `runs: leader` without a lease, or ""."""
    unit = section.unit
    if unit is None or section.runs == "everywhere":
        return ""
    facts = unit_properties(unit, ("UnitFileState", "TriggeredBy", "WantedBy", "RequiredBy"))
    if facts.get("UnitFileState", "").startswith("enabled"):
        return f"{unit} is enabled, so systemd starts it at boot without a lease. Run: systemctl disable {unit}"
    if triggers := facts.get("TriggeredBy"):
        return f"{unit} is started by {triggers} without a lease. Run: systemctl disable --now {triggers}"
    dependants = f"{facts.get('WantedBy', '')} {facts.get('RequiredBy', '')}".split()
    target = next((name for name in dependants if name.endswith(".target")), "")
    return f"{unit} is started with {target} without a lease. Remove it from the dependencies of {target}" if target else ""


def _unit_facts(section: Section) -> Mapping[str, str]:
    return {} if section.unit is None else read_unit_facts(section.unit)


def read_unit_facts(unit: str) -> Mapping[str, str]:
    """Return the unit's properties, or an empty mapping if systemd does not respond."""
    facts = unit_properties(unit, UNIT_PROPERTIES)
    return facts if set(UNIT_PROPERTIES) <= facts.keys() else {}


def is_systemd_responding(unit: str) -> bool:
    """Return whether systemd responds to a query about the unit."""
    return bool(unit_properties(unit, ("ActiveState",)))


def has_pending_start(unit: str) -> bool:
    """Return whether systemd may still start the unit: it is activating, a job is queued, or systemd does not respond."""
    facts = unit_properties(unit, ("ActiveState", "Job"))
    return facts.get("ActiveState", "activating") == "activating" or bool(facts.get("Job"))


async def kill_during(target: Target, stopping: Coroutine[Any, Any, object]) -> None:
    """Keep killing the target's processes until `stopping` completes, and propagate its exception.

    systemd or Docker may be starting the service at that moment.
    """
    task = asyncio.create_task(stopping)
    try:
        while not task.done():
            await in_thread(kill_target, target)
            await asyncio.wait({task}, timeout=KILL_INTERVAL_S)
    finally:
        task.cancel()
    await task


def cgroup_of(unit: str, mounts: Path, facts: Mapping[str, str]) -> Path:
    """Return the unit's control group. If systemd reports none, return the default for the unit's slice.

    `mounts` is this process's mountinfo, because cgroup v2 may be mounted below v1.
    """
    root = cgroup_root(mounts)
    template, at, _ = unit.partition("@")
    default_slice = f"system-{template.replace('-', chr(92) + 'x2d')}.slice" if at else "system.slice"
    if cgroup := facts.get("ControlGroup"):
        return root / cgroup.lstrip("/")
    return slice_directory(root, facts.get("Slice") or default_slice) / unit


def cgroup_root(mounts: Path) -> Path:
    """Return the mount point of cgroup v2, from this process's mountinfo."""
    lines = (line.split(" - ") for line in mounts.read_text().splitlines())
    return next((Path(mount.split()[4]) for mount, filesystem in lines if filesystem.startswith("cgroup2 ")), Path("/sys/fs/cgroup"))


def slice_directory(root: Path, name: str) -> Path:
    """Return the control group of a systemd slice: `a-b.slice` is in `a.slice`, and `-.slice` is the root."""
    parts = name.removesuffix(".slice").split("-")
    return root.joinpath(*(f"{'-'.join(parts[: end + 1])}.slice" for end in range(len(parts)) if any(parts)))


def _owner_uid(section: Section) -> int:
    """Return the uid of `os_user`, or the agent's if that user does not exist. `start_error_of` reports the missing user."""
    try:
        return privileges_for(section.os_user).get("user", os.getuid())
    except ActionError:
        return os.getuid()


def _uid_of(user: str) -> int:
    """Return the uid of a unit's `User=`. An unknown user (`DynamicUser=`) counts as root, so killing it needs privileges."""
    if user.isdecimal():
        return int(user)
    try:
        return pwd.getpwnam(user or "root").pw_uid
    except KeyError:
        return 0
