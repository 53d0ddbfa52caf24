"""The files that hold `postgres.parameters` and `postgres.pg_hba`: an included file, and a marked block of pg_hba.conf.

Beside the data directory, where no base backup or rewind replaces them, are a copy of the parameters with which the server last started,
a record of those with which it failed to, and a record of the parameters and rules with which clients could last log in.
All functions block, and raise ActionError or OSError.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import stat
from collections.abc import Mapping, Sequence
from dataclasses import astuple, dataclass, replace
from pathlib import Path

from actions.base import ActionError
from actions.ownership import replace_file
from actions.postgres.files import read_bytes, setting_line, start_options, write_durably
from actions.postgres.instance import PostgresInstance
from actions.postgres.process import current_postmaster
from actions.postgres.settings import NO_TARGET
from agent.toolkit.files import replacing

HEADER = "# Written by quorate from postgres.parameters in quorate.yaml, which replaces any change to this file.\n"
BEGIN = "# quorate: begin of postgres.pg_hba in quorate.yaml, which replaces any change to these lines\n"
END = "# quorate: end\n"
MAX_FILE_BYTES = 16 << 20


def parameters_text(parameters: Mapping[str, str]) -> str:
    """Return the content of the included file, which is empty if there are no parameters."""
    return HEADER + "".join(f"{setting_line(name, value)}\n" for name, value in parameters.items()) if parameters else ""


@dataclass(frozen=True, slots=True)
class Contents:
    """The text of the included file and of pg_hba.conf."""

    parameters: str
    hba_file: str
    hba: str

    @property
    def rules(self) -> list[str]:
        block, end, _ = self.hba.partition(BEGIN)[2].partition(END)
        return block.splitlines() if end else []

    def changed_to(self, parameters: str, rules: Sequence[str]) -> Contents:
        return Contents(parameters, self.hba_file, with_rules(self.hba, rules))


@dataclass(frozen=True, slots=True)
class ParameterFiles:
    """The files of one instance's parameters."""

    instance: PostgresInstance

    @property
    def main_file(self) -> Path:
        return self.instance.config_file or self.instance.data_dir / "postgresql.conf"

    @property
    def included(self) -> Path:
        return self.main_file.with_suffix(".quorate.conf")

    def _beside_data(self, suffix: str) -> Path:
        return self.instance.log_file.with_name(f"{self.instance.data_dir.name}.quorate.{suffix}")

    def current(self) -> str:
        return _read(self.included) or ""

    def sets(self, name: str) -> bool:
        """Return whether the parameters include this one. An unreadable file has none."""
        with contextlib.suppress(ActionError, OSError):
            return any(line.partition("=")[0].strip().lower() == name for line in self.current().splitlines())
        return False

    def is_in_place(self, text: str) -> bool:
        """Return whether the server would read this text."""
        return self.current() == text and (not text or self._is_included())

    def _is_included(self) -> bool:
        line = rf"^\s*include_if_exists\s*=?\s*'{re.escape(self.included.name)}'"
        return re.search(line, _read(self.main_file) or "", re.MULTILINE) is not None

    def write(self, text: str) -> None:
        """Replace the included file, and include it at the end of postgresql.conf if it is not included yet."""
        if _read(self._beside_data("started")) is None and self.has_served():
            self.record_start()
        write_durably(self.included, text.encode(), owner_of=self.main_file)
        if not self._is_included():
            rewrite(self.main_file, f"{_read(self.main_file)}\n{setting_line('include_if_exists', self.included.name)}\n")

    def has_served(self) -> bool:
        """Return whether the server runs, or an agent has started it. A new data directory has no parameters to fall back to."""
        data_dir = self.instance.data_dir
        return current_postmaster(data_dir) is not None or start_options(data_dir).issuperset(NO_TARGET)

    def contents(self, hba_file: str) -> Contents:
        return Contents(self.current() if self._is_included() else "", hba_file, read_text(Path(hba_file)))

    def put(self, contents: Contents) -> None:
        if not self.is_in_place(contents.parameters):
            self.write(contents.parameters)
        if read_text(Path(contents.hba_file)) != contents.hba:
            rewrite(Path(contents.hba_file), contents.hba)

    def record_working(self, contents: Contents) -> None:
        """Keep these parameters and rules as those to go back to. The record belongs to the agent's user, because it names a file."""
        record = replace(contents, hba=with_rules("", contents.rules))
        if record != self.working():
            with replacing(path := self._beside_data("working"), path.with_name(f".{path.name}"), durable=True) as file:
                file.write(json.dumps(astuple(record)).encode())

    def working(self) -> Contents | None:
        """Return the last parameters and rules that worked, without the rest of pg_hba.conf, or None if they are unknown."""
        with contextlib.suppress(OSError, ValueError, TypeError):
            fd = os.open(self._beside_data("working"), os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
            with os.fdopen(fd, "rb") as file:
                return Contents(*json.load(file)) if os.fstat(fd).st_uid == os.geteuid() else None
        return None

    def restore_rules(self) -> None:
        """Take back rules that an interrupted reload has left. With an invalid one, the server would not start."""
        if (working := self.working()) is not None and (contents := self.contents(working.hba_file)).rules != working.rules:
            self.put(contents.changed_to(contents.parameters, working.rules))

    def record_start(self) -> None:
        """Keep the current parameters as those to fall back to."""
        if _read(self._beside_data("started")) != self.current():
            write_durably(self._beside_data("started"), self.current().encode(), owner_of=self.instance.data_dir)
        if (working := self.working()) is not None:
            self.record_working(replace(working, parameters=self.current()))

    def fallback(self) -> str | None:
        """Return the parameters with which the server last started, or None if they are the current ones."""
        started = _read(self._beside_data("started"))
        return None if started == self.current() else started

    def record_failure(self, text: str, reason: str) -> None:
        write_durably(self._beside_data("failed"), f"{' '.join(reason.split())}\n{text}".encode(), owner_of=self.instance.data_dir)

    def failure(self, text: str) -> str:
        """Return why the server failed to start with this text, or "" if it has not."""
        reason, _, failed_text = (_read(self._beside_data("failed")) or "").partition("\n")
        return reason if failed_text == text else ""

    def forget_failure(self) -> None:
        self._beside_data("failed").unlink(missing_ok=True)


def with_rules(text: str, rules: Sequence[str]) -> str:
    """Return the content of pg_hba.conf with these rules in a block at the top, or without a block if there are none."""
    before, _, rest = text.partition(BEGIN)
    _, end, after = rest.partition(END)
    block = "".join((BEGIN, *(f"{rule}\n" for rule in rules), END)) if rules else ""
    if block and block in text:
        return text
    return block + (before + after if end else text)


def read_text(path: Path) -> str:
    return read_bytes(path, MAX_FILE_BYTES).decode("utf-8", "surrogateescape")


def rewrite(path: Path, text: str) -> None:
    """Replace a file atomically and durably, with the same owner and mode."""
    status = path.stat()
    replace_file(path, text.encode("utf-8", "surrogateescape"), status, stat.S_IMODE(status.st_mode))


def _read(path: Path) -> str | None:
    with contextlib.suppress(FileNotFoundError):
        return read_text(path)
    return None
