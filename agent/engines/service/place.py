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
"""An agent that restarts waits for it once, before it renews."""
ASKED = ("LoadState", "ControlGroup", "Slice", "User", "Restart")
STRIKE_S = 0.01
"""Between two blows while somebody else ends it."""


def place_of(section: Section, fence_budget_s: float) -> Target | None:
    """Where its processes are found: in its unit's cgroup, or by their working directory."""
    return _place_by(section, fence_budget_s, _facts(section))


def _place_by(section: Section, fence_budget_s: float, facts: Mapping[str, str]) -> Target | None:
    if section.unit is not None:
        uid = _uid_of(facts["User"]) if facts else _owner(section)
        return Target(str(cgroup_of(section.unit, MOUNTS, facts)), uid, fence_budget_s, kind=Kind.CGROUP.value)
    if section.directory is not None:
        return Target(str(section.directory), _owner(section), fence_budget_s, kind=Kind.FOLDER.value)
    return None


def fault_of(section: Section, place: Target | None) -> str:
    """Why this node must not run it, and what to do; empty: it may. `place`: where this agent and its watchdog look for it."""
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
    """Why the unit cannot be used with `runs: leader`, or an empty string."""
    if facts["LoadState"] == "not-found":
        return f"unit {unit} does not exist"
    if facts["Restart"] != "no":
        return f"{unit} has Restart={facts['Restart']}, so systemd would restart it after fencing. Set Restart=no"
    return ""


def autostart_of(section: Section) -> str:
    """Why systemd would start a unit with `runs: leader` without a lease, or an empty string."""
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
    """What systemd says of a unit; empty where it does not answer."""
    facts = _shown(unit, ASKED)
    return facts if set(ASKED) <= facts.keys() else {}


def is_known(unit: str) -> bool:
    """Whether systemd answers when it is asked for a unit."""
    return bool(_shown(unit, ("ActiveState",)))


def may_come(unit: str) -> bool:
    """Whether systemd may yet start a unit by itself: it is at it, a job waits, or it does not say."""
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
    """Kill what shows there until somebody else, who may be just starting it, has ended it for good. Raises as that one does."""
    task = asyncio.create_task(ending)
    try:
        while not task.done():
            strike_place(place)
            await asyncio.wait({task}, timeout=STRIKE_S)
    finally:
        task.cancel()
    await task


def cgroup_of(unit: str, mounts: Path, facts: Mapping[str, str]) -> Path:
    """Where systemd keeps a unit; without its word, where it puts one that does not say otherwise (`Slice=`).

    `mounts`: what this process sees mounted; version 2 may lie below version 1.
    """
    root = cgroup_root(mounts)
    template, at, _ = unit.partition("@")
    usual = f"system-{template.replace('-', chr(92) + 'x2d')}.slice" if at else "system.slice"
    if running := facts.get("ControlGroup"):
        return root / running.lstrip("/")
    return slice_folder(root, facts.get("Slice") or usual) / unit


def cgroup_root(mounts: Path) -> Path:
    """Where control groups of version 2 are mounted, by this process' mountinfo."""
    lines = (line.split(" - ") for line in mounts.read_text(encoding="utf-8").splitlines())
    return next((Path(place.split()[4]) for place, kind in lines if kind.startswith("cgroup2 ")), Path("/sys/fs/cgroup"))


def slice_folder(root: Path, name: str) -> Path:
    """Where systemd keeps a slice: `a-b.slice` is in `a.slice`, and `-.slice` is the root."""
    words = name.removesuffix(".slice").split("-")
    return root.joinpath(*(f"{'-'.join(words[: end + 1])}.slice" for end in range(len(words)) if any(words)))


def _owner(section: Section) -> int:
    """A user that is not there owns nothing: `fault_of` says so."""
    try:
        return rights_of(section.os_user).get("user", os.getuid())
    except ActionError:
        return os.getuid()


def _uid_of(user: str) -> int:
    """Of a unit's `User=`. Whom nobody knows yet (`DynamicUser=`) counts as root: not everybody may kill it."""
    if user.isdecimal():
        return int(user)
    try:
        return pwd.getpwnam(user or "root").pw_uid
    except KeyError:
        return 0
