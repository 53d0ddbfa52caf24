"""Reads the properties of a systemd unit."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping

SYSTEMCTL_TIMEOUT_S = 1.0
"""A restarting agent waits this long at most once before it renews its lease."""


def unit_properties(unit: str, properties: tuple[str, ...]) -> Mapping[str, str]:
    """Return these properties of the unit, or none if systemd does not respond. Blocks."""
    command = ("systemctl", "show", f"--property={','.join(properties)}", unit)
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=SYSTEMCTL_TIMEOUT_S, check=True, start_new_session=True)
    except OSError, subprocess.SubprocessError:
        return {}
    return dict(line.split("=", 1) for line in result.stdout.splitlines() if "=" in line)
