"""Drive restic for one group's snapshots. Repositories and passwords reach it through its environment, and never appear in a message."""

from __future__ import annotations

import asyncio
import json
import os
import pwd
import re
import shutil
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from actions.base import ActionError, ActionTimeout
from actions.program import Tail
from actions.redis import programs
from actions.redis.instance import RedisInstance
from actions.redis.snapshots import TAG, Snapshot, newest_until, parse_listing
from agent.toolkit.files import open_without_waiting
from agent.toolkit.time_text import format_time
from agent.toolkit.words import clean, reason_of

FILE_NAME = "dump.rdb"
CACHE = "quorate.restic-cache"
READ_S = 60.0
TRANSFER_S = 3600.0
LISTING_BYTES = 16 << 20
ENV_FILE_BYTES = 1 << 16
MAX_FORGOTTEN = 2000
LOCKED_ATTEMPTS = 10
LOCKED_DELAY_S = 3.0
PASSWORDS = ("RESTIC_PASSWORD", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND")
_ASSIGNMENT = re.compile(r"(?:export +)?([A-Za-z_][A-Za-z0-9_]*)=([^\0]*)")
_SECRET_NAME = re.compile(r"(PASSWORD|SECRET|KEY|TOKEN|SAS)$")
_CAUSE = re.compile(r"^(Fatal|ignoring error for \S+): ")
_URL_LOGIN = re.compile(r"(?<=://)[^/\s]*@")


class NoRepository(ActionError):
    """restic found no repository, which it also says of one that it cannot reach."""


class Locked(ActionError):
    """Another restic process holds a conflicting lock, or did when it was killed."""


@dataclass(frozen=True, slots=True)
class Restic:
    """A group's repositories, numbered from 1, as one member uses them. Every method has a deadline, and raises ActionError."""

    instance: RedisInstance
    group: str
    repositories: tuple[str, ...]
    env_file: Path

    def numbers(self, only: int | None = None) -> tuple[int, ...]:
        numbers = tuple(range(1, len(self.repositories) + 1))
        if only is not None and only not in numbers:
            raise ActionError(f"unknown repository {only}; configured: {', '.join(map(str, numbers))}")
        return numbers if only is None else (only,)

    def program(self) -> str:
        if found := shutil.which("restic"):
            return found
        raise ActionError(f"restic is not installed on {self.instance.node}; install the package restic")

    def variables(self) -> dict[str, str]:
        """The content of `env_file`. Blocks."""
        try:
            with open(self.env_file, "rb", opener=open_without_waiting) as file:
                return parse_variables(file.read(ENV_FILE_BYTES).decode("utf-8-sig", "surrogateescape"))
        except OSError as error:
            raise ActionError(f"cannot read {self.env_file}: {reason_of(error)}") from None
        except ValueError as error:
            raise ActionError(f"{self.env_file}: {error}") from None

    async def initialise(self, number: int) -> None:
        """Create the repository, unless it exists."""
        try:
            await self.snapshots(number)
        except NoRepository:
            await self._run(number, ("init",), READ_S)

    async def snapshots(self, number: int) -> tuple[Snapshot, ...]:
        """Oldest first."""
        arguments = ("snapshots", "--json", "--no-lock", f"--host={self.group}", f"--tag={TAG}")
        output = await self._run(number, arguments, READ_S, output_bytes=LISTING_BYTES)
        try:
            return await asyncio.to_thread(parse_listing, output)
        except ValueError:
            raise ActionError("restic's list of snapshots is invalid or too long; delete old ones with `restic forget`") from None

    async def find(self, only: int | None, target_wall_s: float | None, on_skip: Callable[[str], None]) -> tuple[int, Snapshot]:
        """The newest snapshot at or before the target in any repository that can be read, and that repository."""
        await asyncio.to_thread(lambda: (self.program(), self.variables()))

        async def search(number: int) -> tuple[int, Snapshot] | str:
            try:
                snapshots = await self.snapshots(number)
            except ActionError as error:
                return f"repository {number}: {error}"
            if (found := newest_until(snapshots, target_wall_s)) is not None:
                return number, found
            if not snapshots:
                return f"repository {number} has no snapshot of {self.group}"
            return f"repository {number} has no snapshot at or before the target; its oldest is of {format_time(snapshots[0].wall_s)}"

        results = await asyncio.gather(*map(search, self.numbers(only)))
        problems, candidates = [each for each in results if isinstance(each, str)], [each for each in results if not isinstance(each, str)]
        if not candidates:
            raise ActionError(". ".join(problems))
        for problem in problems:
            on_skip(problem)
        return max(candidates, key=lambda each: each[1].wall_s)

    async def store(self, number: int, file: Path, snapshot: Snapshot) -> Snapshot:
        """The snapshot with its ID in this repository."""
        time = datetime.fromtimestamp(snapshot.wall_s, UTC).strftime("%Y-%m-%d %H:%M:%S")
        source = ("--stdin", f"--stdin-filename={FILE_NAME}", f"--host={self.group}", f"--tag={snapshot.tags}", f"--time={time}")
        output = await self._run_with_lock(number, ("backup", "--json", "--quiet", *source), file)
        if (match := re.search(r'"snapshot_id": *"([0-9a-f]+)"', output)) is None:
            raise ActionError("restic reported success, but named no snapshot")
        return replace(snapshot, identity=match[1])

    async def fetch(self, number: int, snapshot: Snapshot, directory: Path) -> None:
        """Write FILE_NAME into the directory."""
        await self._run(number, ("restore", "--no-lock", f"--target={directory}", snapshot.identity), TRANSFER_S)

    async def prune(self, number: int, snapshots: Sequence[Snapshot]) -> None:
        """Delete these snapshots, and the data that only they use."""
        await self._run_with_lock(number, ("forget", "--prune", "--quiet", *(each.identity for each in snapshots[:MAX_FORGOTTEN])))

    async def _run_with_lock(self, number: int, arguments: tuple[str, ...], file: Path = Path(os.devnull)) -> str:
        """`unlock` removes only stale locks: those of a dead process on this host, and those that were not refreshed for 30 minutes."""
        for attempt in range(LOCKED_ATTEMPTS):
            with await asyncio.to_thread(file.open, "rb") as stdin:
                try:
                    return await self._run(number, arguments, TRANSFER_S, stdin=stdin.fileno())
                except Locked as error:
                    locked = error
            await asyncio.sleep(LOCKED_DELAY_S if attempt else 0)
            await self._run(number, ("unlock",), READ_S)
        raise locked

    def _environment(self, number: int) -> dict[str, str]:
        defaults = {"RESTIC_CACHE_DIR": str(self.instance.data_dir / CACHE)} if self.instance.data_dir.is_dir() else {}
        try:
            defaults["HOME"] = pwd.getpwuid(programs.rights_of(self.instance).get("user", os.geteuid())).pw_dir
        except KeyError:
            defaults["HOME"] = "/"
        repository = {"RESTIC_REPOSITORY": self.repositories[number - 1], "RESTIC_REPOSITORY_FILE": ""}
        return {**defaults, **self.variables(), "TZ": "UTC", **repository}

    async def _run(
        self,
        number: int,
        arguments: tuple[str, ...],
        timeout_s: float,
        *,
        stdin: int = asyncio.subprocess.DEVNULL,
        output_bytes: int = programs.OUTPUT_BYTES,
    ) -> str:
        program, environment = await asyncio.to_thread(lambda: (self.program(), self._environment(number)))
        output = Tail(output_bytes)
        try:
            code = await programs.run(self.instance, (program, *arguments), timeout_s, output, environment, stdin)
        except ActionTimeout as error:
            raise ActionTimeout(f"{error}, so the repository may be unreachable ({failure_in(output.text, environment)})") from None
        if code == 0:
            return output.text
        failure = failure_in(output.text, environment)
        if "wrong password" in output.text:
            raise ActionError(f"the password does not open the repository; correct it in {self.env_file}")
        if "already locked" in output.text:
            raise Locked(f"{failure}; the lock of a killed process on another host expires after 30 minutes")
        if "Is there a repository" in output.text:
            raise NoRepository(f"cannot open the repository ({failure}). If it is new, run: quorate backup setup {self.group}")
        raise ActionError(f"restic {arguments[0]} failed: {failure}")


def parse_variables(text: str) -> dict[str, str]:
    """NAME=VALUE lines, with optional quotes around the value. Nothing is expanded. Raises ValueError, which quotes no value."""
    variables = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if line and not line.startswith("#"):
            if (match := _ASSIGNMENT.fullmatch(line)) is None:
                raise ValueError(f"line {number}: expected NAME=VALUE")
            name, value = match.groups()
            variables[name] = value[1:-1] if len(value) > 1 and value[0] == value[-1] and value[0] in "\"'" else value
    if not any(map(variables.get, PASSWORDS)):
        raise ValueError("no password is set; add a line RESTIC_PASSWORD=...")
    return variables


def failure_in(output: str, environment: Mapping[str, str]) -> str:
    """The line that says what went wrong, without secrets."""
    text = "\n".join(map(_message_in, output[-programs.OUTPUT_BYTES :].splitlines()))
    lines = [line for line in text.splitlines() if line.strip()] or ["it printed nothing"]
    line = next((each for each in lines if _CAUSE.match(each) or "Fatal: " in each or "already locked" in each), lines[-1])
    line = _CAUSE.sub("", line)
    for name, value in environment.items():
        if value and _SECRET_NAME.search(name):
            line = line.replace(value, "***")
    return clean(_URL_LOGIN.sub("***@", line), 300)


def _message_in(line: str) -> str:
    """With --json, newer versions of restic print an error as an object."""
    try:
        document = json.loads(line)
        return str(document.get("error", document)["message"])
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
        return line
