"""The machine ID and the boot ID."""

from __future__ import annotations

from pathlib import Path


def machine_id() -> str:
    """The name of this installation; empty when the machine has none. A clone has the same one."""
    try:
        return Path("/etc/machine-id").read_text(encoding="ascii").strip()
    except (OSError, ValueError):
        return ""


def boot_id() -> str:
    """The kernel's name for this boot; another value means that every deadline of before is void."""
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
