"""Runs pgBackRest as the server's user. This module knows its command line and its output."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import os
import re
import shlex
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import Any

from actions.base import ActionError
from actions.postgres import files
from actions.postgres.archive_history import Backup, History, history_name
from actions.postgres.commands import OUTPUT_LIMIT_BYTES, ProgramResult, program_environment, run_as_owner, session_variables
from actions.postgres.instance import PostgresInstance, parse_lsn
from actions.postgres.pgbackrest_config import Config, Problem, example, read_config
from actions.postgres.process import kill_leftovers
from agent.toolkit.polling import Polling
from agent.toolkit.reloading_files import ReloadingFile
from agent.toolkit.system.program import Tail
from agent.toolkit.text import size_text
from agent.toolkit.threads import in_thread

PROGRAM = "pgbackrest"
READ_TIMEOUT_S = 120.0
WRITE_TIMEOUT_S = 300.0
BACKUP_TIMEOUT_S = 7 * 24 * 3600.0
MAX_LISTING_BYTES = 64 << 20
"""Enough for about 500,000 WAL segments."""
CREATE_TIMEOUT_S = 30.0
CREATE_DELAY_S = 0.7
STATFS_TIMEOUT_S = 5.0
MIN_FREE_BYTES = 32 << 20
"""A file system with less free space than two WAL segments counts as full."""
MISSING_CODE = 1
LOCKED_CODE = 50
CRYPTO_ERROR_CODE = 95
NO_STANZA_CODES = (1, 3)
READABLE_CODES = (0, 2)

_ARCHIVED_NAME = re.compile(r"(?:^|/)(?:([0-9A-F]{24})-[0-9a-f]{40}(?:\.\w+)?|([0-9A-F]{8}\.history))$")
_WAL_DIRECTORY = re.compile(r"[0-9A-F]{16}")
_ARCHIVE_TOO_LARGE = "the WAL archive has too many files to check; lower repo-retention-archive"
_PERCENT = re.compile(rb", (\d+(?:\.\d+)?)%\)")
_NO_STANZA = "the stanza does not exist; check that the repository is mounted, or run: quorate backup setup {group}"
_UNDECODABLE = r"CryptoError|FormatError|cipher header invalid"
_WRONG_KEY = "the encryption key is wrong or missing; check cipher-type and cipher-pass in pgbackrest.conf"
OTHER_CLUSTER = "the stanza belongs to another cluster or Postgres version; after pg_upgrade, run pgbackrest stanza-upgrade"
_CAUSES = (
    (r"No space left on device|Disk quota exceeded", "a disk is full ({found})"),
    (
        r"unable to [ -~]{0,200}certificate[ -~]{0,200}|TLS error[ -~]{0,200}",
        "TLS failed; check storage-ca-file in pgbackrest.conf ({found})",
    ),
    (
        r"HTTP request failed with 403",
        "the storage denied a request (HTTP 403); check that the key is valid, and may list, read, write and delete in the bucket",
    ),
    (_UNDECODABLE, _WRONG_KEY),
    (r"FileMissingError.*\.info", _NO_STANZA),
    (r"do(es)? not match (the )?(stanza|database|repo)", OTHER_CLUSTER),
)
_FULL_RESTORE_OPTIONS = (
    *("--no-delta", "--no-link-all", "--reset-link-map", "--reset-tablespace-map", "--reset-db-include", "--reset-db-exclude"),
    *("--reset-recovery-option", "--reset-archive-mode"),
)
_ERROR_PREFIX = re.compile(r"^(?:\[\w+\]:? )?(?:archive-push command encountered error\(s\):\s+repo\d+: )?")
_UNREACHABLE = re.compile(r"unable to (connect to|get address for) '|timeout (after|connecting)")


class NoConfig(ActionError):
    """The configuration file is missing or unreadable."""


class Locked(ActionError):
    """Another backup of this stanza is running, or has only just been killed."""


class ListingTooLarge(ActionError):
    """A directory of the repository has more files than MAX_LISTING_BYTES can name."""


@dataclass(frozen=True, slots=True)
class Contents:
    """What pgBackRest has recorded about the files of a backup."""

    stored_bytes: int
    """The size of the files in its own directory, without the manifest."""
    needs: tuple[str, ...]
    """The labels of the backups that it builds on, oldest first, and then its own."""


@dataclass(frozen=True, slots=True)
class EarlierBackup:
    """A backup of a cluster that the stanza had before a stanza-upgrade. It cannot restore the present one."""

    backup: Backup
    system_id: int
    version: str
    """The major version of Postgres."""


@dataclass(frozen=True, slots=True)
class Repository:
    """The output of `info` for the stanza's current cluster in one repository. If it cannot be read, `problem` gives the reason."""

    number: int
    problem: str = ""
    has_stanza: bool = True
    """False only if the repository was reached and has no such stanza."""
    system_id: int | None = None
    version: str = ""
    """The major version of Postgres."""
    archive_id: str = ""
    backups: tuple[Backup, ...] = ()
    """Oldest first."""
    earlier_backups: tuple[EarlierBackup, ...] = ()
    """The backups from before a stanza-upgrade, oldest first."""
    contents: Mapping[str, Contents] = field(default_factory=dict)
    """For each backup, by label."""


def _find_program() -> str:
    return _search(os.environ.get("PATH", os.defpath)).get()


@functools.lru_cache(1)
def _search(path: str) -> ReloadingFile[str]:
    return ReloadingFile([Path(directory, PROGRAM) for directory in path.split(os.pathsep)], lambda: shutil.which(PROGRAM, path=path) or "")


@dataclass(frozen=True, slots=True)
class Stanza:
    """One stanza, as seen from one member. Every method raises ActionError."""

    instance: PostgresInstance
    name: str
    config: Path | None = None
    is_key_proven: bool = False
    """The repository has just been listed, so a file that cannot be decrypted is damaged."""

    def __post_init__(self) -> None:
        _find_program()  # the first search blocks, like the rest of a stanza's construction

    @property
    def _program(self) -> str:
        if not (program := _find_program()):
            raise ActionError(f"pgBackRest is not installed on {self.instance.node}; install the package pgbackrest")
        return program

    def command(self, *arguments: str) -> tuple[str, ...]:
        return (self._program, *(() if self.config is None else (f"--config={self.config}",)), f"--stanza={self.name}", *arguments)

    @property
    def archive_command(self) -> str:
        return f"{shlex.join(self.command('archive-push')).replace('%', '%%')} %p"

    async def run(self, *arguments: str, timeout_s: float, output: Tail | None = None, log_level: str = "off") -> str:
        """Run a command, and return the end of its output."""
        return self._checked_output(await self._run_unchecked(arguments, timeout_s, output, log_level))

    async def _run_unchecked(
        self, arguments: tuple[str, ...], timeout_s: float, output: Tail | None = None, log_level: str = "off"
    ) -> ProgramResult:
        logging = (f"--log-level-console={log_level}", "--log-level-stderr=error")
        environment = {**program_environment(None), **await session_variables(self.instance)}
        return await run_as_owner(self.instance, self.command(*logging, *arguments), timeout_s, environment, output)

    def _checked_output(self, result: ProgramResult) -> str:
        if result.code == LOCKED_CODE:
            raise Locked(f"another pgBackRest command is using the stanza {self.name}")
        if result.code != 0:
            _, _, error = result.output.partition("ERROR: ")
            raise ActionError(self.explain(error or f"{result.error_line} (exit code {result.code})"))
        return result.output

    def explain(self, error: str) -> str:
        """Convert pgBackRest's error text to a message for the operator."""
        if self.is_key_proven and re.search(_UNDECODABLE, error):
            return "a file in the repository is damaged"
        for pattern, cause in _CAUSES:
            if match := re.search(pattern, error):
                return cause.format(group=self.instance.group, found=match[0])
        first_line = _ERROR_PREFIX.sub("", error.strip()).partition("\n")[0]
        first_line = "".join(character if character.isprintable() else "?" for character in first_line[:400]).rstrip(":")
        return f"{'a host is unreachable' if _UNREACHABLE.search(first_line) else 'pgBackRest failed'} ({first_line})"

    async def read_config(self) -> Config:
        try:
            return await in_thread(read_config, self.config, self.name)
        except OSError as error:
            raise NoConfig(f"cannot read pgBackRest's configuration {error.filename}: {error.strerror}") from error

    async def version(self) -> tuple[int, int]:
        output = self._checked_output(await run_as_owner(self.instance, (self._program, "version"), READ_TIMEOUT_S))
        if (match := re.search(r"pgBackRest (\d+)\.(\d+)", output)) is None:
            raise ActionError("cannot parse the output of pgbackrest version")
        return int(match[1]), int(match[2])

    async def configuration_problems(self, *, from_standby: bool) -> list[Problem]:
        """Return the problems of the configuration file, each with the lines that fix it."""
        try:
            config = await self.read_config()
            version = await self.version()
        except ActionError as error:
            return [(str(error), example(self.instance, self.name) if isinstance(error, NoConfig) else ())]
        return await in_thread(config.problems, self.instance, version, from_standby=from_standby)

    async def repository_numbers(self) -> tuple[int, ...]:
        """Return the repository numbers from the configuration. `info` is not used, because it would wait for an unresponsive one."""
        return (await self.read_config()).repository_numbers()

    async def space_problem(self, number: int) -> str:
        """Return a message if this is a directory repository on a full file system, and otherwise an empty string.

        pgBackRest reports that condition only in Postgres's log.
        """
        with contextlib.suppress(ActionError, OSError):
            directory = (await self.read_config()).directory(number)
            if directory is not None:
                async with asyncio.timeout(STATFS_TIMEOUT_S):
                    free_bytes = (await in_thread(shutil.disk_usage, directory)).free
                if free_bytes < MIN_FREE_BYTES:
                    remedy = "enlarge it, or lower the retention and run pgbackrest expire"
                    return f"the file system of {directory} is full ({size_text(free_bytes)} free); {remedy}"
        return ""

    async def info(self, number: int) -> Repository:
        """Read a repository's status. Errors are returned in `Repository.problem` instead of being raised."""
        try:
            output = await self.run("info", "--output=json", f"--repo={number}", timeout_s=READ_TIMEOUT_S, output=Tail(8 << 20))
            return await in_thread(self._parse_repository, number, output)
        except ActionError as error:
            return Repository(number, str(error))

    async def repositories(self) -> list[Repository]:
        """Read every repository's status, including those that have a problem."""
        return await asyncio.gather(*map(self.info, await self.repository_numbers()))

    async def readable(self, number: int) -> Repository:
        """Read a repository's status, and raise its problem if it has one."""
        repository = await self.info(number)
        if repository.problem:
            raise ActionError(repository.problem)
        return repository

    def _parse_repository(self, number: int, output: str) -> Repository:
        try:
            (stanza,) = _parse_json(output)
            status = stanza["repo"][0]["status"]
            if status["code"] in NO_STANZA_CODES:
                return Repository(number, _NO_STANZA.format(group=self.instance.group), has_stanza=False)
            if status["code"] not in READABLE_CODES:
                return Repository(number, self.explain(status["message"]))
            clusters = {int(entry["id"]): (int(entry["system-id"]), str(entry["version"])) for entry in stanza["db"]}
            current_id = max(clusters)
            all_backups = [(int(entry["database"]["id"]), _parse_backup(entry)) for entry in stanza["backup"] if entry.get("lsn")]
            return Repository(
                number,
                system_id=clusters[current_id][0],
                version=clusters[current_id][1],
                archive_id=next(entry["id"] for entry in stanza["archive"] if entry["database"]["id"] == current_id),
                backups=tuple(backup for cluster, backup in all_backups if cluster == current_id),
                earlier_backups=tuple(
                    EarlierBackup(backup, *clusters[cluster]) for cluster, backup in all_backups if cluster != current_id
                ),
                contents={str(entry["label"]): _parse_contents(entry) for entry in stanza["backup"]},
            )
        except (ValueError, LookupError, TypeError, StopIteration) as error:
            raise ActionError(f"cannot parse the output of pgbackrest info ({error!r}); quorate is tested with 2.45 and 2.59") from error

    async def archived(self, repository: Repository, directory: str = "") -> dict[str, float]:
        """Return the complete WAL segments and the history files in the archive or in one `directory` of it, each with its time."""
        path = self._archive_path(repository)
        output = await self._list(repository, _ARCHIVE_TOO_LARGE, *((f"{path}/{directory}",) if directory else (path, "--recurse")))
        return await in_thread(_parse_archive_listing, output)

    async def archive_root(self, repository: Repository) -> tuple[set[str], dict[str, float]]:
        """Return the names of the archive's directories, and its history files as `archived` does."""
        output = await self._list(repository, _ARCHIVE_TOO_LARGE, self._archive_path(repository))
        return set(filter(_WAL_DIRECTORY.fullmatch, _parse_listing(output, _size))), _parse_archive_listing(output)

    async def backup_directories(self, repository: Repository) -> set[str]:
        """Return the names in the stanza's backup directory, which include the label of each backup that has any file."""
        output = await self._list(repository, "there are too many backups to check; lower repo-retention-full", f"backup/{self.name}")
        return set(await in_thread(_parse_listing, output, _size))

    async def backup_file_sizes(self, repository: Repository, label: str) -> dict[str, int]:
        """Return the size of each file in a backup's directory, by its path there."""
        too_large = f"backup {label} has too many files to check; set repo-bundle=y"
        output = await self._list(repository, too_large, f"backup/{self.name}/{label}", "--recurse")
        return await in_thread(_parse_listing, output, _size)

    async def _list(self, repository: Repository, too_large: str, *arguments: str) -> str:
        listing = Tail(MAX_LISTING_BYTES)
        output = await self.run(
            "repo-ls", *arguments, "--output=json", f"--repo={repository.number}", timeout_s=READ_TIMEOUT_S, output=listing
        )
        if len(listing.content) >= MAX_LISTING_BYTES:
            raise ListingTooLarge(too_large)
        return output

    async def history(self, repository: Repository, timeline: int) -> History:
        """Read a timeline's history from the repository."""
        if timeline == 1:
            return History(1)
        path = f"{self._archive_path(repository)}/{history_name(timeline)}"
        output = await self.run("repo-get", path, f"--repo={repository.number}", timeout_s=READ_TIMEOUT_S, output=Tail(1 << 20))
        return History(timeline, files.parse_history(output.encode()))

    async def archived_text(self, repository: Repository, name: str) -> str | None:
        """Read a small file from the WAL archive. Return None if it is missing, or cannot be decrypted with the repository's key."""
        arguments = ("repo-get", f"{self._archive_path(repository)}/{name}", "--ignore-missing", f"--repo={repository.number}")
        result = await self._run_unchecked(arguments, READ_TIMEOUT_S)
        return None if result.code in (MISSING_CODE, CRYPTO_ERROR_CODE) else self._checked_output(result)

    async def wal_directory(self, number: int, label: str) -> str:
        """Return the target of the pg_wal link when this backup was taken, or an empty string if it was not a link."""
        arguments = ("info", "--output=json", f"--repo={number}", f"--set={label}")
        output = await self.run(*arguments, timeout_s=READ_TIMEOUT_S, output=Tail(8 << 20))
        try:
            links = (link for backup in _parse_json(output)[0]["backup"] for link in backup.get("link") or ())
            return next((str(link["destination"]) for link in links if link["name"] == "pg_wal"), "")
        except (ValueError, LookupError, TypeError) as error:
            raise ActionError(f"cannot parse the output of pgbackrest info ({error!r})") from error

    def _archive_path(self, repository: Repository) -> str:
        return f"archive/{self.name}/{repository.archive_id}"

    async def create(self) -> None:
        """Create the stanza in every repository that lacks it.

        Run this on the primary. Until the stanza exists, the archiver keeps failing, and each of its attempts holds a lock that
        stanza-create needs. The command is therefore retried while the lock is taken.
        """
        await Polling(CREATE_TIMEOUT_S, CREATE_DELAY_S).retry(lambda: self.run("stanza-create", timeout_s=WRITE_TIMEOUT_S), Locked)

    async def check(self) -> None:
        """Switch to a new WAL segment, and wait until the old one is in every repository. Run this on the primary."""
        await self.run("check", "--no-backup-standby", timeout_s=WRITE_TIMEOUT_S)

    async def push(self, segment: Path, number: int, wrapper: tuple[str, ...] = ()) -> None:
        """Archive a file in one repository. It is harmless if the repository already has it with the same content.

        archive-push has no option that selects a repository, so it gets its configuration from the environment, without the others.
        """
        environment = {**program_environment(None), **(await self.read_config()).push_variables(number)}
        options = ("--no-config", f"--stanza={self.name}", "--no-archive-async", "--log-level-console=off", "--log-level-stderr=error")
        command = (*wrapper, self._program, *options, "archive-push", str(segment))
        self._checked_output(await run_as_owner(self.instance, command, WRITE_TIMEOUT_S, environment))

    async def back_up(
        self, number: int, backup_type: str, *, from_standby: bool, on_progress: Callable[[float], None], should_expire: bool = True
    ) -> None:
        """Take a backup and, if `should_expire`, apply the retention. Run this on the primary. Raises Locked."""
        output = _progress_output(on_progress)
        arguments = [f"--repo={number}", f"--type={backup_type}", "--backup-standby" if from_standby else "--no-backup-standby"]
        if not should_expire:
            arguments.append("--no-expire-auto")
        await self.run("backup", *arguments, timeout_s=BACKUP_TIMEOUT_S, output=output, log_level="detail")

    async def restore(
        self, number: int, label: str, timeline: int, data_dir: Path, tablespaces: Path | None, on_progress: Callable[[float], None]
    ) -> None:
        """Restore a backup's files into the new directory `data_dir`. Configured options cannot redirect it to a member's own files."""
        arguments = (f"--repo={number}", f"--set={label}", "--type=standby", f"--target-timeline={timeline}", f"--pg1-path={data_dir}")
        path_options = (
            f"--spool-path={data_dir.parent / 'spool'}",
            f"--tablespace-map-all={tablespaces}" if tablespaces else "--reset-tablespace-map-all",
        )
        output = _progress_output(on_progress)
        await self.run(
            "restore", *arguments, *path_options, *_FULL_RESTORE_OPTIONS, timeout_s=BACKUP_TIMEOUT_S, output=output, log_level="detail"
        )

    async def kill_restore(self, data_dir: Path) -> None:
        """Kill a restore into `data_dir` that an earlier process has left running."""
        async with asyncio.timeout(READ_TIMEOUT_S):
            await kill_leftovers(PROGRAM, f"--pg1-path={data_dir}")

    def restore_command(self, number: int, data_dir: Path) -> str:
        """Return the restore_command for one repository.

        Postgres treats an exit code below 126 as the end of the archive, so every error except a missing file (1) is made fatal.
        """
        logging = ("--log-level-console=off", "--log-level-stderr=error", "--log-level-file=off")
        command = self.command("archive-get", f"--repo={number}", f"--pg1-path={data_dir}", "--no-archive-async", *logging)
        return f"{shlex.join(command).replace('%', '%%')} %f %p || exit $(($? == 1 ? 1 : 255))"


def without_recovery_settings(auto_conf: list[str]) -> list[str]:
    """Return the lines of a restored postgresql.auto.conf, without those that the restore has appended."""
    return list(takewhile(lambda line: not line.startswith("# Recovery settings generated by pgBackRest"), auto_conf))


def _progress_output(on_progress: Callable[[float], None]) -> Tail:
    """Return a buffer for a command's detailed log that passes the percentages in it to `on_progress`."""

    def report() -> None:
        if percentages := _PERCENT.findall(output.content[-2000:]):
            on_progress(min(float(percentages[-1]) / 100, 1.0))

    loop = asyncio.get_running_loop()

    def on_output() -> None:
        loop.call_soon(report)  # the new output is appended after this call

    output = Tail(OUTPUT_LIMIT_BYTES, on_output)
    return output


def _parse_json(output: str, object_hook: Callable[[dict[str, Any]], object] | None = None) -> Any:
    """Parse the JSON in a command's output, skipping any configuration warnings that precede it."""
    start = re.search(r"^[\[{]", output, re.MULTILINE)
    return json.JSONDecoder(object_hook=object_hook, strict=False).raw_decode(output, start.start() if start else 0)[0]


def _size(entry: Mapping[str, Any]) -> object:
    return entry.get("size", 0)


def _time_unless_empty(entry: Mapping[str, Any]) -> object:
    return entry.get("time", 0) if entry.get("size") else None


def _parse_listing(output: str, value_of: Callable[[Mapping[str, Any]], object]) -> dict[str, int]:
    """Return one number for each path in the output of repo-ls. A path is left out if `value_of` returns None for its entry."""
    try:  # the hook keeps only one number for each file, and lets the event loop's thread run during a long parse
        entries = _parse_json(output, lambda entry: value_of(entry) if "type" in entry else entry)
        return {path: int(value) for path, value in entries.items() if value is not None}
    except (ValueError, TypeError, AttributeError) as error:
        raise ActionError(f"cannot parse the output of pgbackrest repo-ls ({error!r})") from error


def _parse_archive_listing(output: str) -> dict[str, float]:
    """Return when each file was archived. An empty one, as a full disk or a failed upload leaves it, does not count."""
    times = _parse_listing(output, _time_unless_empty).items()
    return {match[1] or match[2]: float(time) for path, time in times if (match := _ARCHIVED_NAME.search(path))}


def _parse_contents(entry: Mapping[str, Any]) -> Contents:
    label = str(entry["label"])
    full_label = label.partition("_")[0]
    needs = {full_label, *map(str, entry.get("reference") or ()), label}
    return Contents(int(entry["info"]["repository"]["delta"]), tuple(sorted(needs)))


def _parse_backup(entry: Mapping[str, Any]) -> Backup:
    return Backup(
        label=str(entry["label"]),
        type=str(entry["type"]),
        started_wall_s=float(entry["timestamp"]["start"]),
        ended_wall_s=float(entry["timestamp"]["stop"]),
        start_segment=str(entry["archive"]["start"]),
        start_lsn=parse_lsn(entry["lsn"]["start"]),
        stop_lsn=parse_lsn(entry["lsn"]["stop"]),
        size_bytes=int(entry["info"]["size"]),
        has_damaged_pages=bool(entry.get("error")),
    )
