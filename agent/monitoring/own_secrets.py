"""Finds a check's own secrets that are too plain to be masked in all messages, so that they can be masked in its output."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from agent.configuration.secrets import entries_in, public_names_in, secrets_in
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.masking import is_plain, is_secret_key, remembered_plain, secrets_in_variables
from agent.toolkit.security.secrets import current_secret
from checks.base import AnyCheck
from checks.loading import is_plugin


class OwnSecrets:
    """The secrets of one check. One that equals its user, host or database is left out, because masking that name would reveal it."""

    def __init__(self, check: AnyCheck) -> None:
        entries = tuple(entries_in(check.options))
        arguments = " ".join(value for key, value in entries if isinstance(value, str) and (key == "command" or key.startswith("--")))
        self._written = frozenset(filter(is_plain, (*secrets_in(check.options), *_variables_in(arguments))))
        self._names = frozenset(public_names_in(check.options))
        self._files = [Path(value) for key, value in entries if isinstance(value, str | Path) and _is_secret_file(key)]
        self._unread_files = self._files if is_plugin(check.kind) else []

    def read_files_of_plugin(self) -> None:
        """A plugin reads its files itself, so their secrets would otherwise not be known."""
        for file in self._unread_files:
            with contextlib.suppress(ConfigurationError):
                current_secret(file)

    def current(self) -> frozenset[str]:
        """Return the secrets, including those that have been read from the check's files. It reads no file."""
        return self._written.union(*map(remembered_plain, self._files)) - self._names - {""}


def _is_secret_file(key: str) -> bool:
    return key.endswith("_file") and is_secret_key(key.removesuffix("_file"))


def _variables_in(arguments: str) -> Iterator[str]:
    """Yield the values of secret environment variables, such as `${DB_PASSWORD}`, that were expanded into a command."""
    for secret in secrets_in_variables(os.environ) if arguments else ():
        if re.search(rf"(?<![\w/.-])(?:-\w)?{re.escape(secret)}(?![\w/.-])", arguments):
            yield secret
