"""Secrets that the options of client routing name by file. They are read at each use, so they can be rotated."""

from __future__ import annotations

import os
from pathlib import Path

from actions.base import ActionError
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.secrets import read_secret


def read_credential(key: str, path: Path | None, variable: str = "") -> str | None:
    """Return the secret in the file, trimmed, or in the environment variable if `path` is None. `key` names the option in errors."""
    try:
        if path is None:
            return os.environ.get(variable) or None
        return read_secret(path, trim=True)
    except ConfigurationError as error:
        raise ActionError(f"{key}: {error}") from None
