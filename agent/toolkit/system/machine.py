"""The machine ID, the boot ID, and whether this is a container."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path


def machine_id() -> str:
    """Return the ID of this operating system installation, or "" if it has none. A cloned machine has the same ID."""
    try:
        return Path("/etc/machine-id").read_text(encoding="ascii").strip()
    except OSError, ValueError:
        return ""


def boot_id() -> str:
    """Return the kernel's ID for this boot. If it changes, all earlier deadlines are void."""
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()


def runs_in_container(environment: Mapping[str, str]) -> bool:
    """Return whether this is the environment of a process in one of quorate's containers."""
    return environment.get("QUORATE_IN_CONTAINER") == "yes"
