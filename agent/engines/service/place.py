"""Locate the processes of a plain service, and decide whether this node may run it. A service that cannot be fenced is not started."""

from __future__ import annotations

import asyncio
import os
import pwd
import subprocess
from collections.abc import Coroutine, Mapping
from pathlib import Path
from typing import Any

from actions.base import ActionError
from actions.program_service import rights_of
from agent.configuration.instances import Service as Section
from agent.watchdog.deadline import Kind, Target
from agent.watchdog.places import may_kill, strike_place

MOUNTS = Path("/proc/self/mountinfo")
SYSTEMCTL_S = 1.0
"""A restarting agent waits this long at most once before it renews its lease."""
ASKED = ("LoadState", "ControlGroup", "Slice", "User", "Restart")
STRIKE_S = 0.01
"""The interval between two kill attempts while systemd or Docker stops the service."""


def place_of(section: Section, fence_budget_s: float) -> Target | None:
    """Return where the service's processes are found: in its unit's cgroup, or by their working directory."""
    return _place_by(section, fence_budget_s, _facts(section))


def _place_by(section: Section, fence_budget_s: float, facts: Mapping[str, str]) -> Target | None:
    if section.unit is not None:
        uid = _uid_of(facts["User"]) if facts else _owner(section)
        return Target(str(cgroup_of(section.unit, MOUNTS, facts)), uid, fence_budget_s, kind=Kind.CGROUP.value)
    if section.directory is not None:
        return Target(str(section.directory), _owner(section), fence_budget_s, kind=Kind.FOLDER.value)
    return None


def fault_of(section: Section, place: Target | None) -> str:
    """Return why this node must not run the service and what to do about it, or "" if it may.

    `target` is where this agent and its watchdog expect its processes.
    """
    try:
        rights_of(section.os_user)
    except ActionError as error:
        return str(error)
    facts = _facts(section)
    if place is None or (section.unit is not None and not facts):
        return ""
    if _place_by(section, place.fence_budget_s, facts) != place:
        return "the user or control group of the service has changed since the agent started. Restart the agent"
    if section.unit is None or section.runs == "everywhere":
        return ""
    if fault := unit_fault(section.unit, facts):
        return fault
    if not may_kill(place):
        return (
            f"{section.unit} cannot be fenced because it runs as another user. Give the agent and the watchdog CAP_KILL, or run "
            "them as that user"
        )
    return ""


def unit_fault(unit: str, facts: Mapping[str, str]) -> str:
    """Return why the unit cannot be used with `runs: leader`, or ""."""
    if facts["LoadState"] == "not-found":
        return f"unit {unit} does not exist"
    if facts["Restart"] != "no":
        return f"{unit} has Restart={facts['Restart']}, so systemd would restart it after fencing. Set Restart=no"
    return ""


def autostart_of(section: Section) -> str:
    """Return why systemd would start a unit with `runs: leader` without a lease, or ""."""
    unit = section.unit
    if unit is None or section.runs == "everywhere":
        return ""
    facts = _shown(unit, ("UnitFileState", "TriggeredBy", "WantedBy", "RequiredBy"))
    if facts.get("UnitFileState", "").startswith("enabled"):
        return f"{unit} is enabled, so systemd starts it at boot without a lease. Run: systemctl disable {unit}"
    if triggers := facts.get("TriggeredBy"):
        return f"{unit} is started by {triggers} without a lease. Run: systemctl disable --now {triggers}"
    dependants = f"{facts.get('WantedBy', '')} {facts.get('RequiredBy', '')}".split()
    target = next((name for name in dependants if name.endswith(".target")), "")
    return f"{unit} is started with {target} without a lease. Remove it from the dependencies of {target}" if target else ""


def _facts(section: Section) -> Mapping[str, str]:
    return {} if section.unit is None else facts_of(section.unit)


def facts_of(unit: str) -> Mapping[str, str]:
    """Return the unit's properties, or an empty mapping if systemd does not respond."""
    facts = _shown(unit, ASKED)
    return facts if set(ASKED) <= facts.keys() else {}


def is_known(unit: str) -> bool:
    """Return whether systemd responds to a query about the unit."""
    return bool(_shown(unit, ("ActiveState",)))


def may_come(unit: str) -> bool:
    """Return whether systemd may still start the unit: it is activating, a job is queued, or systemd does not respond."""
    facts = _shown(unit, ("ActiveState", "Job"))
    return facts.get("ActiveState", "activating") == "activating" or bool(facts.get("Job"))


def _shown(unit: str, asked: tuple[str, ...]) -> Mapping[str, str]:
    command = ("systemctl", "show", f"--property={','.join(asked)}", unit)
    try:
        said = subprocess.run(command, capture_output=True, text=True, timeout=SYSTEMCTL_S, check=True).stdout
    except (OSError, subprocess.SubprocessError):
        return {}
    return dict(line.split("=", 1) for line in said.splitlines() if "=" in line)


async def strike_during(place: Target, ending: Coroutine[Any, Any, object]) -> None:
    """Keep killing the target's processes until `stopping` completes, and propagate its exception.

    systemd or Docker may be starting the service at that moment.
    """
    task = asyncio.create_task(ending)
    try:
        while not task.done():
            strike_place(place)
            await asyncio.wait({task}, timeout=STRIKE_S)
    finally:
        task.cancel()
    await task


def cgroup_of(unit: str, mounts: Path, facts: Mapping[str, str]) -> Path:
    """Return the unit's control group. If systemd reports none, return the default for the unit's slice.

    `mounts` is this process's mountinfo, because cgroup v2 may be mounted below v1.
    """
    root = cgroup_root(mounts)
    template, at, _ = unit.partition("@")
    usual = f"system-{template.replace('-', chr(92) + 'x2d')}.slice" if at else "system.slice"
    if running := facts.get("ControlGroup"):
        return root / running.lstrip("/")
    return slice_folder(root, facts.get("Slice") or usual) / unit


def cgroup_root(mounts: Path) -> Path:
    """Return the mount point of cgroup v2, from this process's mountinfo."""
    lines = (line.split(" - ") for line in mounts.read_text(encoding="utf-8").splitlines())
    return next((Path(place.split()[4]) for place, kind in lines if kind.startswith("cgroup2 ")), Path("/sys/fs/cgroup"))


def slice_folder(root: Path, name: str) -> Path:
    """Return the control group of a systemd slice: `a-b.slice` is in `a.slice`, and `-.slice` is the root."""
    words = name.removesuffix(".slice").split("-")
    return root.joinpath(*(f"{'-'.join(words[: end + 1])}.slice" for end in range(len(words)) if any(words)))


def _owner(section: Section) -> int:
    """Return the uid of `os_user`, or the agent's if that user does not exist. `start_error_of` reports the missing user."""
    try:
        return rights_of(section.os_user).get("user", os.getuid())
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
