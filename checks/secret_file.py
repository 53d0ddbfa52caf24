"""Secrets that check options name by file. Each run checks the file, so they can be rotated. They never appear in messages or logs."""

from __future__ import annotations

from pathlib import Path

from pydantic import SecretStr

from agent.toolkit.errors import ConfigurationError
from agent.toolkit.secrets import current_secret
from checks.network import ProbeFailed, Reason


def secret_of(key: str, value: SecretStr | None, path: Path | None) -> SecretStr | None:
    """The secret in the file, or else `value`. `key` is the option that names the file. Raises ProbeFailed if it has never held one."""
    try:
        return value if path is None else SecretStr(current_secret(path))
    except ConfigurationError as error:
        raise ProbeFailed(Reason.LOCAL, f"{key}: {error}") from None


def at_most_one(key: str, value: SecretStr | None, path: Path | None) -> None:
    """ValueError when an options model has both the secret called `key` and its file."""
    if value is not None and path is not None:
        raise ValueError(f"expected {key} or {key}_file, not both")
