"""Where commands look for their configuration and their token."""

from __future__ import annotations

from pathlib import Path

DEFAULT_FILE = Path("/etc/quorate/quorate.yaml")
TOKEN_VARIABLE = "QUORATE_TOKEN"  # noqa: S105 - a variable's name
