"""Lets a built-in check keep a small file in the node's state directory, which outlives the agent and which `quorate check` reads too."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Self

from pydantic import PrivateAttr

from agent.toolkit.files import make_private_dir, open_regular, replace_file
from checks.base import CheckOptions

MAX_BYTES = 8 << 20


@dataclass(frozen=True, slots=True)
class StateFile:
    """One check's file. Both methods block."""

    path: Path
    is_read_only: bool = False

    def read(self) -> bytes:
        """Return the file's content, up to MAX_BYTES. Raises OSError."""
        with open_regular(self.path) as file:
            return file.read(MAX_BYTES)

    def write(self, content: bytes) -> None:
        """Replace the file durably, unless it is read-only. Raises StorageError."""
        if not self.is_read_only:
            make_private_dir(self.path.parent)
            replace_file(self.path, content, durable=True)


class StatefulOptions(CheckOptions):
    """The options of a check type that needs such a file."""

    _state_file: StateFile | None = PrivateAttr(default=None)

    @property
    def state_file(self) -> StateFile | None:
        return self._state_file

    def with_state_file(self, state_file: StateFile) -> Self:
        options = self.model_copy()
        options._state_file = state_file  # noqa: SLF001 - of the same class
        return options
