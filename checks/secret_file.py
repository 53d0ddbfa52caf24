"""Secrets that check options name by file. Each run checks the file, so they can be rotated. They never appear in messages or logs."""

from __future__ import annotations

from pathlib import Path

from pydantic import SecretStr

from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.secrets import current_secret
from checks.network import ProbeFailed, Reason


def secret_of(key: str, value: SecretStr | None, path: Path | None, *, grants_access: bool = False) -> SecretStr | None:
    """Return the secret from the file at `path`, or `value` if `path` is None.

    Raises ProbeFailed if `current_secret` has none. `key` is the name of the file option, for the error message.
    """
    try:
        return value if path is None else SecretStr(current_secret(path, grants_access=grants_access))
    except ConfigurationError as error:
        raise ProbeFailed(Reason.LOCAL, f"{key}: {error}") from None


def at_most_one(key: str, value: SecretStr | None, path: Path | None) -> None:
    """Raise ValueError if both the secret option `key` and its file option are set."""
    if value is not None and path is not None:
        raise ValueError(f"expected {key} or {key}_file, not both")
