"""Runs pgBackRest as the server's user. No other module knows its command line, its configuration file or its output."""

from __future__ import annotations

import asyncio
import json
import re
import shlex
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path
from typing import Any

from actions.base import ActionError
from actions.postgres import files
from actions.postgres.archive_history import Backup, History, history_name
from actions.postgres.commands import KEPT_BYTES, run_words
from actions.postgres.instance import PostgresInstance, parse_lsn
from actions.postgres.process import end_leftovers
from actions.program import Tail

PROGRAM = "pgbackrest"
DEFAULT_CONFIGS = (Path("/etc/pgbackrest/pgbackrest.conf"), Path("/etc/pgbackrest.conf"))
DEFAULT_INCLUDES = Path("/etc/pgbackrest/conf.d")
READ_TIMEOUT_S = 120.0
WRITE_TIMEOUT_S = 300.0
BACKUP_TIMEOUT_S = 7 * 24 * 3600.0
MAX_LISTING_BYTES = 64 << 20
"""About 500,000 WAL segments."""
LOCKED_CODE = 50
NO_STANZA_CODES = (1, 3)
READABLE_CODES = (0, 2)

_ARCHIVED = re.compile(r"(?:^|/)(?:([0-9A-F]{24})-[0-9a-f]{40}(?:\.\w+)?|([0-9A-F]{8}\.history))$")
_PERCENT = re.compile(rb", (\d+(?:\.\d+)?)%\)")
_NO_STANZA = "the stanza does not exist; check that the repository is mounted, or run: quorate backup setup {group}"
_WRONG_KEY = "the encryption key is wrong or missing; check cipher-type and cipher-pass in pgbackrest.conf"
OTHER_CLUSTER = "the stanza belongs to another cluster or Postgres version; after pg_upgrade, run pgbackrest stanza-upgrade"
_CAUSES = (
    (
        r"unable to [ -~]{0,200}certificate[ -~]{0,200}|TLS error[ -~]{0,200}",
        "TLS failed; check storage-ca-file in pgbackrest.conf ({found})",
    ),
    (r"CryptoError|FormatError|cipher header invalid", _WRONG_KEY),
    (r"FileMissingError.*\.info", _NO_STANZA),
    (r"do(es)? not match (the )?(stanza|database|repo)", OTHER_CLUSTER),
)
_WHOLE_RESTORE = (
    *("--no-delta", "--no-link-all", "--reset-link-map", "--reset-tablespace-map", "--reset-db-include", "--reset-db-exclude"),
    *("--reset-recovery-option", "--reset-archive-mode"),
)
_UNREACHABLE = re.compile(r"unable to (connect to|get address for) '|timeout (after|connecting)")


class Locked(ActionError):
    """Another backup of this stanza is running, or has only just been killed."""


@dataclass(frozen=True, slots=True)
class Repository:
    """What `info` says about the stanza's current cluster in one repository. If it cannot be read, `problem` says why."""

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


@dataclass(frozen=True, slots=True)
class Stanza:
    """One stanza, as seen from one member. Every method raises ActionError."""

    instance: PostgresInstance
    name: str
    config: Path | None = None

    def command(self, *arguments: str) -> tuple[str, ...]:
        program = shutil.which(PROGRAM)
        if program is None:
            raise ActionError(f"pgBackRest is not installed on {self.instance.node}; install the package pgbackrest")
        return (program, *(() if self.config is None else (f"--config={self.config}",)), f"--stanza={self.name}", *arguments)

    @property
    def archive_command(self) -> str:
        return f"{shlex.join(self.command('archive-push')).replace('%', '%%')} %p"

    async def run(self, *arguments: str, timeout_s: float, output: Tail | None = None, log_level: str = "off") -> str:
        """Run a command, and return the end of its output."""
        logging = (f"--log-level-console={log_level}", "--log-level-stderr=error")
        done = await run_words(self.instance, self.command(*logging, *arguments), timeout_s, said=output)
        if done.code == LOCKED_CODE:
            raise Locked(f"another pgBackRest command is using the stanza {self.name}")
        if done.code != 0:
            _, _, error = done.said.partition("ERROR: ")
            raise ActionError(self.explain(error or f"{done.last_words} (exit code {done.code})"))
        return done.said

    def explain(self, error: str) -> str:
        for pattern, cause in _CAUSES:
            if found := re.search(pattern, error):
                return cause.format(group=self.instance.group, found=found[0])
        first = re.sub(r"^\[\w+\]:? ", "", error.strip()).partition("\n")[0]
        first = "".join(each if each.isprintable() else "?" for each in first[:400]).rstrip(":")
        return f"{'a host is unreachable' if _UNREACHABLE.search(first) else 'pgBackRest failed'} ({first})"

    async def options(self) -> Mapping[str, str]:
        """The options of this stanza in the configuration files. They include secrets."""
        return await asyncio.to_thread(self._read_options)

    def _read_options(self) -> Mapping[str, str]:
        try:
            paths = [self.config or next(filter(Path.exists, DEFAULT_CONFIGS), DEFAULT_CONFIGS[0])]
            paths += [] if self.config else sorted(DEFAULT_INCLUDES.glob("*.conf"))
            return parse_options("\n".join(files.read_bytes(path.resolve()).decode(errors="replace") for path in paths), self.name)
        except OSError as error:
            raise ActionError(f"cannot read pgBackRest's configuration {error.filename}: {error.strerror}") from error

    async def configuration_problems(self, *, from_standby: bool) -> list[tuple[str, tuple[str, ...]]]:
        """What the configuration file lacks, each with the lines to add."""
        path, instance = self.config or DEFAULT_CONFIGS[0], self.instance
        server = {"pg1-path": str(instance.data_dir), "pg1-port": str(instance.port), "pg1-socket-path": str(instance.socket_dir)}
        try:
            options = await self.options()
        except ActionError as error:
            example = ("[global]", "repo1-path=/SHARED/DIRECTORY", "repo1-retention-full-type=time", "repo1-retention-full=30")
            return [(str(error), (*example, f"[{self.name}]", *(f"{key}={value}" for key, value in server.items())))]
        problems: list[tuple[str, tuple[str, ...]]] = []
        effective = {"pg1-path": "", "pg1-port": "5432", "pg1-socket-path": "/var/run/postgresql", **options}
        agrees = await asyncio.to_thread(
            lambda: {key: Path("/", effective[key]).resolve() == Path("/", server[key]).resolve() for key in server}
        )
        if wrong := [f"{key}={value}" for key, value in server.items() if not agrees[key]]:
            problems.append((f"{path} does not describe this member's server as pg1", (f"[{self.name}]", *wrong)))
        if "pg1-host" in options:
            problems.append((f"{path} sets pg1-host, but pg1 must be this member's own server; renumber the servers", ()))
        for number in await self.repository_numbers():
            if not {f"repo{number}-retention-full", f"repo{number}-host"} & options.keys():
                lines = ("[global]", f"repo{number}-retention-full-type=time", f"repo{number}-retention-full=30")
                problems.append((f"{path} sets no retention for repository {number}, so it would grow without limit", lines))
        if len(await self.repository_numbers()) > 1 and options.get("archive-async") != "y":
            why = "so one repository that is down would stop archiving to all of them"
            problems.append((f"{path} does not set archive-async, {why}", ("[global]", "archive-async=y")))
        if from_standby and not any(re.fullmatch(r"pg\d+-host", key) for key in options):
            lines = (f"[{self.name}]", "pg2-host=OTHER_MEMBER", f"pg2-path={instance.data_dir}")
            problems.append((f"read_from is standby, but {path} names no other member", lines))
        return problems

    async def repository_numbers(self) -> tuple[int, ...]:
        """From the configuration, because `info` would wait for a repository that does not answer."""
        numbers = {int(match[1]) for key in await self.options() if (match := re.match(r"repo(\d{1,3})-", key))}
        return tuple(sorted(numbers)) or (1,)

    async def info(self, number: int) -> Repository:
        """Never raises ActionError: see `Repository.problem`."""
        try:
            output = await self.run("info", "--output=json", f"--repo={number}", timeout_s=READ_TIMEOUT_S, output=Tail(8 << 20))
            return await asyncio.to_thread(self._repository, number, output)
        except ActionError as error:
            return Repository(number, str(error))

    def _repository(self, number: int, output: str) -> Repository:
        try:
            (stanza,) = _json_in(output)
            status = stanza["repo"][0]["status"]
            if status["code"] in NO_STANZA_CODES:
                return Repository(number, _NO_STANZA.format(group=self.instance.group), has_stanza=False)
            if status["code"] not in READABLE_CODES:
                return Repository(number, self.explain(status["message"]))
            cluster = max(stanza["db"], key=lambda each: int(each["id"]))
            backups = tuple(_backup(each) for each in stanza["backup"] if each["database"]["id"] == cluster["id"] and each.get("lsn"))
            archive_id = next(each["id"] for each in stanza["archive"] if each["database"]["id"] == cluster["id"])
            return Repository(
                number, system_id=int(cluster["system-id"]), version=str(cluster["version"]), archive_id=archive_id, backups=backups
            )
        except (ValueError, LookupError, TypeError, StopIteration) as error:
            raise ActionError(f"cannot parse the output of pgbackrest info ({error!r}); quorate is tested with version 2.45") from error

    async def archived(self, repository: Repository) -> dict[str, float]:
        """The complete WAL segments and the history files in a repository, each with the time at which it was archived."""
        listing = Tail(MAX_LISTING_BYTES)
        arguments = ("repo-ls", self._archive(repository), "--recurse", "--output=json", f"--repo={repository.number}")
        output = await self.run(*arguments, timeout_s=READ_TIMEOUT_S, output=listing)
        if len(listing.content) >= MAX_LISTING_BYTES:
            raise ActionError("the WAL archive has too many files to check; lower repo-retention-archive")
        return await asyncio.to_thread(_archived_in, output)

    async def history(self, repository: Repository, timeline: int) -> History:
        """A timeline's history as the repository has it."""
        if timeline == 1:
            return History(1)
        path = f"{self._archive(repository)}/{history_name(timeline)}"
        output = await self.run("repo-get", path, f"--repo={repository.number}", timeout_s=READ_TIMEOUT_S, output=Tail(1 << 20))
        return History(timeline, files.parse_history(output.encode()))

    def _archive(self, repository: Repository) -> str:
        return f"archive/{self.name}/{repository.archive_id}"

    async def create(self) -> None:
        """Create the stanza in every repository that lacks it. Run this on the primary."""
        await self.run("stanza-create", timeout_s=WRITE_TIMEOUT_S)

    async def check(self) -> None:
        """Switch to a new WAL segment, and wait until the old one is in every repository. Run this on the primary."""
        await self.run("check", "--no-backup-standby", timeout_s=WRITE_TIMEOUT_S)

    async def push(self, segment: Path) -> None:
        """Archive a file in every repository. It is harmless if a repository already has it with the same content."""
        await self.run("archive-push", "--no-archive-async", str(segment), timeout_s=WRITE_TIMEOUT_S)

    async def back_up(
        self, number: int, backup_type: str, *, from_standby: bool, on_progress: Callable[[float], None], expires: bool = True
    ) -> None:
        """Take a backup and, if `expires`, apply the retention. Run this on the primary. Raises Locked."""
        output = _progress_output(on_progress)
        arguments = [f"--repo={number}", f"--type={backup_type}", "--backup-standby" if from_standby else "--no-backup-standby"]
        if not expires:
            arguments.append("--no-expire-auto")
        await self.run("backup", *arguments, timeout_s=BACKUP_TIMEOUT_S, output=output, log_level="detail")

    async def restore(
        self, number: int, label: str, timeline: int, data_dir: Path, tablespaces: Path | None, on_progress: Callable[[float], None]
    ) -> None:
        """Restore a backup's files into the new directory `data_dir`. No option in the configuration can lead to a member's own files."""
        arguments = (f"--repo={number}", f"--set={label}", "--type=standby", f"--target-timeline={timeline}", f"--pg1-path={data_dir}")
        places = (
            f"--spool-path={data_dir.parent / 'spool'}",
            f"--tablespace-map-all={tablespaces}" if tablespaces else "--reset-tablespace-map-all",
        )
        output = _progress_output(on_progress)
        await self.run("restore", *arguments, *places, *_WHOLE_RESTORE, timeout_s=BACKUP_TIMEOUT_S, output=output, log_level="detail")

    async def end_restore(self, data_dir: Path) -> None:
        """Kill a restore into `data_dir` that an earlier process has left running."""
        async with asyncio.timeout(READ_TIMEOUT_S):
            await end_leftovers(PROGRAM, f"--pg1-path={data_dir}")

    def restore_command(self, number: int, data_dir: Path) -> str:
        """Postgres takes an exit code below 126 for the end of the archive, so any error but a missing file (1) is made fatal."""
        logging = ("--log-level-console=off", "--log-level-stderr=error", "--log-level-file=off")
        command = self.command("archive-get", f"--repo={number}", f"--pg1-path={data_dir}", "--no-archive-async", *logging)
        return f"{shlex.join(command).replace('%', '%%')} %f %p || exit $(($? == 1 ? 1 : 255))"


def as_damage(explanation: str) -> str:
    """For an error in a repository that has just been listed, so that its key is known to be right."""
    return "a file in the repository is damaged" if explanation == _WRONG_KEY else explanation


def without_recovery_settings(auto_conf: list[str]) -> list[str]:
    """The lines of a restored postgresql.auto.conf, without those that the restore has appended."""
    return list(takewhile(lambda line: not line.startswith("# Recovery settings generated by pgBackRest"), auto_conf))


def _progress_output(on_progress: Callable[[float], None]) -> Tail:
    """A buffer for a command's detailed log, which reports the percentages in it."""

    def report() -> None:
        if percentages := _PERCENT.findall(output.content[-2000:]):
            on_progress(min(float(percentages[-1]) / 100, 1.0))

    loop = asyncio.get_running_loop()

    def on_output() -> None:
        loop.call_soon(report)  # the new output is appended after this call

    output = Tail(KEPT_BYTES, on_output)
    return output


def parse_options(text: str, stanza: str) -> dict[str, str]:
    """The options in the sections `global` and `stanza`. The stanza's take precedence."""
    sections: dict[str, dict[str, str]] = {}
    section: dict[str, str] = {}
    for line in map(str.strip, text.splitlines()):
        if line.startswith("[") and line.endswith("]"):
            section = sections.setdefault(line[1:-1], {})
        elif "=" in line and not line.startswith("#"):
            key, _, value = line.partition("=")
            section[key.strip()] = value.strip()
    return sections.get("global", {}) | sections.get(stanza, {})


def _json_in(output: str, object_hook: Callable[[dict[str, Any]], object] | None = None) -> Any:
    """Warnings about the configuration file may precede the JSON."""
    start = re.search(r"^[\[{]", output, re.MULTILINE)
    return json.JSONDecoder(object_hook=object_hook, strict=False).raw_decode(output, start.start() if start else 0)[0]


def _archived_in(output: str) -> dict[str, float]:
    try:  # the hook keeps only each file's time, and lets the event loop's thread run during a long parse
        entries = _json_in(output, lambda entry: entry.get("time") if "type" in entry else entry)
        return {match[1] or match[2]: float(time) for path, time in entries.items() if (match := _ARCHIVED.search(path))}
    except (ValueError, TypeError, AttributeError) as error:
        raise ActionError(f"cannot parse the output of pgbackrest repo-ls ({error!r})") from error


def _backup(entry: Mapping[str, Any]) -> Backup:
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
