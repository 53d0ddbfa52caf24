"""Secrets that check options name by file. Each run checks the file, so they can be rotated. They never appear in messages or logs."""

from __future__ import annotations

from functools import lru_cache, partial
from pathlib import Path

from pydantic import SecretStr

from agent.toolkit.errors import ConfigurationError
from agent.toolkit.reloading_files import ReloadingFile
from agent.toolkit.secrets import first_line
from checks.network import ProbeFailed, Reason


def read_secret(key: str, path: Path) -> SecretStr:
    """The first line of the file that the option `key` names. ProbeFailed(LOCAL) says why it cannot be read."""
    try:
        return SecretStr(first_line(path))
    except ConfigurationError as error:
        raise ProbeFailed(Reason.LOCAL, f"{key}: {error}") from None


def secret_of(key: str, value: SecretStr | None, path: Path | None) -> SecretStr | None:
    """The secret itself, or that of its file, or None. `key`: the option that names the file. Raises ProbeFailed if it never held any."""
    return value if path is None else _followed(key, path).get()


@lru_cache(maxsize=4096)
def _followed(key: str, path: Path) -> ReloadingFile[SecretStr]:
    return ReloadingFile((path,), partial(read_secret, key, path))


def at_most_one(key: str, value: SecretStr | None, path: Path | None) -> None:
    """ValueError when an options model has both the secret called `key` and its file."""
    if value is not None and path is not None:
        raise ValueError(f"expected {key} or {key}_file, not both")
