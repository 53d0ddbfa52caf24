"""Drive restic for one group's snapshots. Repositories and passwords reach it through its environment, and never appear in a message."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import os
import pwd
import re
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from actions.base import ActionError, ActionTimeout
from actions.redis import programs
from actions.redis.catalog import Catalog
from actions.redis.instance import RedisInstance
from actions.redis.snapshots import TAG, Entry, MissingData, Snapshot, parse_listing, parse_unreadable
from actions.temporary_directory import temporary_directory
from agent.toolkit.decoding import decode
from agent.toolkit.files import open_nonblocking
from agent.toolkit.security.masking import mask, remember, secrets_in_variables
from agent.toolkit.system.program import Tail
from agent.toolkit.text import clean, reason_of
from agent.toolkit.threads import in_thread

FILE_NAME = "dump.rdb"
NOTE_NAME = "restore.txt"
CACHE_DIRECTORY = "quorate.restic-cache"
READ_TIMEOUT_S = 60.0
CHECK_TIMEOUT_S = 900.0
TRANSFER_TIMEOUT_S = 3600.0
LISTING_BYTES = 16 << 20
ENV_FILE_BYTES = 1 << 16
MAX_FORGOTTEN = 2000
LOCKED_ATTEMPTS = 10
LOCKED_DELAY_S = 3.0
PASSWORD_VARIABLES = ("RESTIC_PASSWORD", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND")
_ASSIGNMENT = re.compile(r"(?:export +)?([A-Za-z_][A-Za-z0-9_]*)=([^\0]*)")
_CAUSE = re.compile(r"^(Fatal|ignoring error for \S+): ")
_MISSING_PACK = re.compile(rb"pack [0-9a-f]{8,64}: (does not exist|unexpected file size)")
_BROKEN_TREE = re.compile(rb"error for tree ([0-9a-f]{8})")


class NoRepository(ActionError):
    """restic found no repository, which it also reports for one that it cannot reach."""


class Locked(ActionError):
    """Another restic process holds a conflicting lock, or did when it was killed."""


class FetchFailed(ActionError):
    """restic could not produce a snapshot's file."""


class _CheckOutput(Tail):
    """Collects the findings of `restic check` as they are printed, because there may be a line for each megabyte that is missing."""

    def __init__(self) -> None:
        super().__init__(4 * programs.OUTPUT_BYTES)
        self.trees: set[str] = set()
        self.missing_pack: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def append(self, chunk: bytes) -> None:
        super().append(chunk)
        self.trees.update(tree.decode() for tree in _BROKEN_TREE.findall(self.content))
        if not self.missing_pack.done() and _MISSING_PACK.search(self.content):
            self.missing_pack.set_result(None)


@dataclass(frozen=True, slots=True)
class Restic:
    """A group's repositories, numbered from 1, as one member uses them. Every method has a deadline, and raises ActionError."""

    instance: RedisInstance
    group: str
    repositories: tuple[str, ...]
    env_file: Path
    members: frozenset[str]
    """The `member_tag` of each member."""
    servers: frozenset[tuple[str, int]] = frozenset()
    """The address and port of each member."""

    def numbers(self, only: int | None = None) -> tuple[int, ...]:
        numbers = tuple(range(1, len(self.repositories) + 1))
        if only is not None and only not in numbers:
            raise ActionError(f"unknown repository {only}; configured: {', '.join(map(str, numbers))}")
        return numbers if only is None else (only,)

    def program(self) -> str:
        if path := shutil.which("restic"):
            return path
        raise ActionError(f"restic is not installed on {self.instance.node}; install the package restic")

    def variables(self) -> dict[str, str]:
        """Return the variables in `env_file`. Blocks."""
        try:
            with open(self.env_file, "rb", opener=open_nonblocking) as file:
                variables = parse_variables(decode(file.read(ENV_FILE_BYTES), "surrogateescape"))
        except OSError as error:
            raise ActionError(f"cannot read {self.env_file}: {reason_of(error)}") from None
        except ValueError as error:
            raise ActionError(f"{self.env_file}: {error}") from None
        remember(self.env_file, secrets_in_variables(variables))
        return variables

    async def initialise(self, number: int) -> None:
        """Create the repository, unless it exists."""
        try:
            await self.identity(number)
        except NoRepository:
            await self._run(number, ("init",), READ_TIMEOUT_S)

    async def verify_write_access(self, number: int) -> None:
        """Take and release a shared lock, which is a file in the repository. Another process's lock leaves the question open."""
        with contextlib.suppress(Locked):
            await self._run(number, ("cat", "config"), READ_TIMEOUT_S)

    async def identity(self, number: int) -> str:
        """Return the random ID that the repository got when it was created."""
        if match := re.search(r'"id": *"([0-9a-f]{64})"', await self._run(number, ("cat", "config", "--no-lock"), READ_TIMEOUT_S)):
            return match[1]
        raise ActionError("restic printed no ID for the repository")

    async def catalog(self, number: int) -> Catalog:
        arguments = ("snapshots", "--json", "--no-lock", f"--host={self.group}", f"--tag={TAG}")
        output = await self._run(number, arguments, READ_TIMEOUT_S, output=Tail(LISTING_BYTES))
        try:
            return await in_thread(lambda: Catalog(parse_listing(output), parse_unreadable(output)))
        except ValueError:
            raise ActionError("restic's list of snapshots is invalid or too long; delete old ones with `restic forget`") from None

    async def files_digest(self, number: int) -> str:
        """Return a digest of the names of the data and index files. It is much cheaper than `missing_data` in a large repository."""
        names = []
        for kind in ("packs", "index"):
            listing = await self._run(number, ("list", kind, "--no-lock"), READ_TIMEOUT_S, output=Tail(LISTING_BYTES))
            names += listing.split()
        return await in_thread(lambda: hashlib.sha256(" ".join(sorted(names)).encode()).hexdigest())

    async def missing_data(self, number: int, timeout_s: float = CHECK_TIMEOUT_S) -> MissingData:
        """Find the data that is missing, without reading any. It takes no lock, so a finding is confirmed: a prune may have caused it."""
        try:
            if (missing := await self._check(number, timeout_s)) == MissingData():
                return missing
        except ActionTimeout:
            raise
        except ActionError:
            pass
        return await self._check(number, timeout_s)

    async def _check(self, number: int, timeout_s: float) -> MissingData:
        """Run `restic check`, but only up to the first missing data file. It would go on to retry each such file for minutes."""
        output = _CheckOutput()
        check = asyncio.ensure_future(self._run(number, ("check", "--no-lock", "--with-cache"), timeout_s, output=output))
        try:
            await asyncio.wait((check, output.missing_pack), return_when=asyncio.FIRST_COMPLETED)
        finally:
            check.cancel()
            (result,) = await asyncio.gather(check, return_exceptions=True)
        if output.missing_pack.done():
            return MissingData(is_index_stale=True)
        if isinstance(result, BaseException) and (isinstance(result, ActionTimeout) or not output.trees):
            raise result
        return MissingData(frozenset(output.trees))

    async def rebuild_index(self, number: int) -> None:
        """Remove the missing data files from the index, so that a new snapshot stores their content again instead of referring to them."""
        version = re.search(r"restic (\d+)\.(\d+)", await self._run(number, ("version",), READ_TIMEOUT_S))
        has_repair = version is None or (int(version[1]), int(version[2])) >= (0, 16)
        await self._run_with_lock(number, ("repair", "index", "--quiet") if has_repair else ("rebuild-index", "--quiet"))

    def require_lineage(self, catalog: Catalog) -> str:
        """Return the lineage in which this group writes. Raises ActionError if the repository belongs to another group."""
        if (lineage := catalog.lineage_of(self.members)) is not None:
            return lineage
        newest = (catalog.snapshots or catalog.entries)[-1].snapshot
        raise ActionError(
            f"it belongs to another group named {self.group}, with other members. If this group is a copy, give it repositories of its own."
            f" If it replaces that group, run on this repository: restic tag --add member={min(self.members)} {newest.label}"
        )

    async def store(self, number: int, file: Path, entry: Entry) -> Snapshot:
        """Store a file, and return the snapshot with its ID in this repository."""
        time = datetime.fromtimestamp(entry.snapshot.wall_s, UTC).strftime("%Y-%m-%d %H:%M:%S")
        name, timeout_s = (NOTE_NAME, READ_TIMEOUT_S) if entry.is_restore else (FILE_NAME, TRANSFER_TIMEOUT_S)
        options = ("--json", "--quiet", "--force")  # without --force, it reads the previous snapshot, which may lack files
        source = ("--stdin", f"--stdin-filename={name}", f"--host={self.group}", f"--tag={entry.tags}", f"--time={time}")
        output = await self._run_with_lock(number, ("backup", *options, *source), file, timeout_s)
        if (match := re.search(r'"snapshot_id": *"([0-9a-f]+)"', output)) is None:
            raise ActionError("restic reported success, but named no snapshot")
        return replace(entry.snapshot, identity=match[1])

    async def store_restore(self, number: int, entry: Entry) -> None:
        """Store an entry that records a restore. Its data is in the tags; the file exists only because restic rejects an empty one."""
        try:
            async with temporary_directory() as directory:
                file = directory / "note"
                await in_thread(file.write_bytes, b"quorate restored this group at the time of this snapshot.\n")
                await self.store(number, file, entry)
        except OSError as error:
            raise ActionError(f"cannot write a temporary file: {reason_of(error)}") from None

    async def fetch(self, number: int, snapshot: Snapshot, directory: Path) -> None:
        """Write FILE_NAME into the directory. Raises FetchFailed."""
        try:
            await self._run(number, ("restore", "--no-lock", f"--target={directory}", snapshot.identity), TRANSFER_TIMEOUT_S)
        except ActionError as error:
            raise FetchFailed(str(error)) from None

    async def prune(self, number: int, snapshots: Sequence[Snapshot]) -> None:
        """Delete these snapshots, and the data that only they use."""
        await self._run_with_lock(number, ("forget", "--prune", "--quiet", *(snapshot.identity for snapshot in snapshots[:MAX_FORGOTTEN])))

    async def _run_with_lock(
        self, number: int, arguments: tuple[str, ...], file: Path = Path(os.devnull), timeout_s: float = TRANSFER_TIMEOUT_S
    ) -> str:
        """Run a command that needs a lock. While the repository is locked, run `unlock` and retry.

        `unlock` removes only stale locks: those of a dead process on this host, and those that were not refreshed for 30 minutes.
        """
        for attempt in range(LOCKED_ATTEMPTS):
            with await in_thread(file.open, "rb") as stdin:
                try:
                    return await self._run(number, arguments, timeout_s, stdin=stdin.fileno())
                except Locked as error:
                    locked = error
            await asyncio.sleep(LOCKED_DELAY_S if attempt else 0)
            await self._run(number, ("unlock",), READ_TIMEOUT_S)
        raise locked

    def _environment(self, number: int) -> dict[str, str]:
        defaults = {"RESTIC_CACHE_DIR": str(self.instance.data_dir / CACHE_DIRECTORY)} if self.instance.data_dir.is_dir() else {}
        try:
            defaults["HOME"] = pwd.getpwuid(programs.privileges_for(self.instance).get("user", os.geteuid())).pw_dir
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
        output: Tail | None = None,
    ) -> str:
        program, environment = await in_thread(lambda: (self.program(), self._environment(number)))
        output = output or Tail(programs.OUTPUT_BYTES)
        try:
            code = await programs.run(self.instance, (program, *arguments), timeout_s, output, environment, stdin)
        except ActionTimeout as error:
            raise ActionTimeout(f"{error}, so the repository may be unreachable ({failure_message(output.text, environment)})") from None
        if code == 0:
            return output.text
        failure = failure_message(output.text, environment)
        if "wrong password" in output.text:
            raise ActionError(f"the password does not open the repository; correct it in {self.env_file}")
        if "already locked" in output.text:
            raise Locked(f"{failure}; the lock of a killed process on another host expires after 30 minutes")
        if "Is there a repository" in output.text:
            raise NoRepository(f"cannot open the repository ({failure}). If it is new, run: quorate backup setup {self.group}")
        raise ActionError(f"restic {arguments[0]} failed: {failure}")


def parse_variables(text: str) -> dict[str, str]:
    """Parse NAME=VALUE lines, with optional quotes. Nothing is expanded. Raises ValueError, which never includes a value."""
    variables = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if line and not line.startswith("#"):
            if (match := _ASSIGNMENT.fullmatch(line)) is None:
                raise ValueError(f"line {number}: expected NAME=VALUE")
            name, value = match.groups()
            variables[name] = value[1:-1] if len(value) > 1 and value[0] == value[-1] and value[0] in "\"'" else value
    if not any(map(variables.get, PASSWORD_VARIABLES)):
        raise ValueError("no password is set; add a line RESTIC_PASSWORD=...")
    return variables


def failure_message(output: str, environment: Mapping[str, str]) -> str:
    """Return the line of restic's output that describes the error, without secrets."""
    text = "\n".join(map(_plain_message, output[-programs.OUTPUT_BYTES :].splitlines()))
    lines = [line for line in text.splitlines() if line.strip()] or ["it printed nothing"]
    line = next(
        (candidate for candidate in lines if _CAUSE.match(candidate) or "Fatal: " in candidate or "already locked" in candidate), lines[-1]
    )
    return clean(mask(_CAUSE.sub("", line), also=secrets_in_variables(environment)), 300)


def _plain_message(line: str) -> str:
    """Return the message of a line. With --json, newer versions of restic print an error as an object."""
    try:
        document = json.loads(line)
        return str(document.get("error", document)["message"])
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return line
