"""Reads pgbackrest.conf as pgBackRest does, and finds what it lacks. Values include secrets, so no message quotes a line of it."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from actions.base import ActionError
from actions.postgres import files
from actions.postgres.instance import PostgresInstance
from agent.toolkit.security.masking import remember, secrets_in_variables

DEFAULT_CONFIGS = (Path("/etc/pgbackrest/pgbackrest.conf"), Path("/etc/pgbackrest.conf"))
DEFAULT_INCLUDES = Path("/etc/pgbackrest/conf.d")
REMOTE_BACKUP_VERSION = (2, 55)
"""Before this version, a backup can only run on the host that has the repository."""

Problem = tuple[str, tuple[str, ...]]
"""A description of the problem, and the configuration lines that fix it."""

_OLD_NAMES = (
    (r"db-(path|host|port|socket-path|cmd|config|ssh-port|user)", r"db1-\1"),
    (r"db(\d+)-(path|host|port|socket-path|cmd|config|ssh-port)", r"pg\1-\2"),
    (r"db(\d+)-user", r"pg\1-host-user"),
    (r"backup-(host|cmd|config|user|ssh-port)", r"repo1-\1"),
    (r"(pg\d+|repo1)-(?:ssh-(port)|(cmd|config))", r"\1-host-\2\3"),
    (r"repo1-user", r"repo1-host-user"),
    (r"repo-(.+)|(retention-.+|hardlink)", r"repo1-\1\2"),
    (r"archive-queue-max", r"archive-push-queue-max"),
)
_REPOSITORY = re.compile(r"repo(\d{1,3})-")
_LOCATION_DEFAULTS = {"type": "posix", "path": "/var/lib/pgbackrest", "host": "", "s3-bucket": "", "gcs-bucket": "", "azure-container": ""}
_SERVER_COMMANDS = ("backup", "check", "stanza-create")
_REPOSITORY_COMMANDS = (*_SERVER_COMMANDS, "archive-push", "archive-get", "restore", "info", "repo-ls", "repo-get")


@dataclass(frozen=True, slots=True)
class Setting:
    """One option in one section. `key` is as it was written, which may be an old name."""

    section: str
    key: str
    value: str


@dataclass(frozen=True, slots=True)
class Config:
    """The configuration files, as they apply to one stanza."""

    path: Path
    stanza: str
    settings: tuple[Setting, ...]

    def settings_for(self, command: str) -> dict[str, Setting]:
        """Return the settings that apply to a command, by each option's current name.

        The values of a repeated option are joined by colons, as in an environment variable.
        """
        effective: dict[str, Setting] = {}
        for section in ("global", f"global:{command}", self.stanza, f"{self.stanza}:{command}"):
            for setting in (entry for entry in self.settings if entry.section == section):
                name = current_name(setting.key)
                if section.partition(":")[0] == "global" and re.match(r"pg\d+-", name):
                    continue  # pgBackRest accepts these only in a stanza's section
                is_repeated = name in effective and effective[name].section == section
                effective[name] = Setting(section, setting.key, f"{effective[name].value}:{setting.value}") if is_repeated else setting
        return effective

    def options(self, command: str) -> dict[str, str]:
        return {name: setting.value for name, setting in self.settings_for(command).items()}

    def repository_numbers(self, command: str = "backup") -> tuple[int, ...]:
        return tuple(sorted({int(match[1]) for name in self.options(command) if (match := _REPOSITORY.match(name))})) or (1,)

    def directory(self, number: int) -> Path | None:
        """Return the repository's directory, or None unless it is in this host's file system."""
        location = dict(zip(_LOCATION_DEFAULTS, self._locations("backup").get(number, ()), strict=False))
        return Path(location["path"] or "/") if location.get("type") in ("posix", "cifs") and not location["host"] else None

    def push_variables(self, number: int) -> dict[str, str]:
        """Return archive-push's options as environment variables, without other repositories or the limit that discards WAL."""
        return {
            f"PGBACKREST_{name.upper().replace('-', '_')}": value
            for name, value in self.options("archive-push").items()
            if name != "archive-push-queue-max" and (not (match := _REPOSITORY.match(name)) or int(match[1]) == number)
        }

    def problems(self, instance: PostgresInstance, version: tuple[int, ...], *, from_standby: bool) -> list[Problem]:
        """Return the problems of this configuration for the instance. Blocks."""
        problems = [*self._server_problems(instance), *self._repository_problems(version)]
        if from_standby and not any(re.fullmatch(r"pg\d+-host", name) for name in self.options("backup")):
            lines = (f"[{self.stanza}]", "pg2-host=OTHER_MEMBER", f"pg2-path={instance.data_dir}")
            problems.append((f"read_from is standby, but {self.path} names no other member", lines))
        return problems

    def _server_problems(self, instance: PostgresInstance) -> Iterator[Problem]:
        defaults = {"pg1-path": "", "pg1-port": "5432", "pg1-socket-path": "/var/run/postgresql"}
        corrections: list[Setting] = []
        for name, value in server_options(instance).items():
            for command in (*_SERVER_COMMANDS, "archive-push") if name == "pg1-path" else _SERVER_COMMANDS:
                actual = self.settings_for(command).get(name, Setting(self.stanza, name, defaults[name]))
                if Path("/", actual.value).resolve() != Path("/", value).resolve():
                    corrections.append(Setting(actual.section, actual.key, value))
        if corrections:
            yield f"{self.path} does not describe this member's server as pg1", _format_lines(corrections)
        if any("pg1-host" in self.options(command) for command in (*_SERVER_COMMANDS, "archive-push")):
            yield f"{self.path} sets pg1-host, but pg1 must be this member's own server; renumber the servers", ()

    def _repository_problems(self, version: tuple[int, ...]) -> Iterator[Problem]:
        options = self.options("backup")
        numbers = self.repository_numbers()
        if differing := [command for command in _REPOSITORY_COMMANDS if self._locations(command) != self._locations("backup")]:
            yield f"{self.path} gives {differing[0]} other repositories than backup; define them in [global] or [{self.stanza}]", ()
        for number in numbers:
            if f"repo{number}-host" in options and version < REMOTE_BACKUP_VERSION:
                reason = f"pgBackRest {'.'.join(map(str, version))} cannot back up from a member to a repository host"
                yield f"{self.path} sets repo{number}-host, but {reason}; install 2.55 or later on all hosts, or use shared storage", ()
            elif f"repo{number}-retention-full" not in options:
                lines = ("[global]", f"repo{number}-retention-full-type=time", f"repo{number}-retention-full=30")
                remote_note = (
                    " (that of the repository host does not apply to a member's backups)" if f"repo{number}-host" in options else ""
                )
                yield f"{self.path} sets no retention for repository {number}{remote_note}, so it would grow without limit", lines
        async_setting = self.settings_for("archive-push").get("archive-async", Setting("global", "archive-async", "n"))
        if len(numbers) > 1 and async_setting.value != "y":
            reason = "so one repository that is down would stop archiving to all of them"
            yield f"{self.path} does not set archive-async for archive-push, {reason}", (f"[{async_setting.section}]", "archive-async=y")

    def _locations(self, command: str) -> dict[int, list[str]]:
        options = self.options(command)
        return {
            number: [options.get(f"repo{number}-{name}", default).rstrip("/") for name, default in _LOCATION_DEFAULTS.items()]
            for number in self.repository_numbers(command)
        }


def read_config(path: Path | None, stanza: str) -> Config:
    """Read the configuration at `path`, or pgBackRest's default files if it is None. Blocks, and raises OSError and ActionError."""
    main = path or next(filter(Path.exists, DEFAULT_CONFIGS), DEFAULT_CONFIGS[0])
    paths = [main, *([] if path else sorted(DEFAULT_INCLUDES.glob("*.conf")))]
    settings = tuple(entry for file in paths for entry in parse(files.read_bytes(file.resolve()).decode(errors="surrogateescape"), file))
    remember(main, (secret for setting in settings for secret in secrets_in_variables({setting.key: setting.value})))
    return Config(main, stanza, settings)


def parse(text: str, path: Path) -> Iterator[Setting]:
    """Yield the settings in a file. Raises ActionError for a line that pgBackRest rejects, because its own error would quote the line."""
    section = ""
    for number, line in enumerate((raw_line.strip(" \t\r") for raw_line in text.split("\n")), 1):
        key, _, value = (part.strip(" \t\r") for part in line.partition("="))
        if not line or line.startswith("#"):
            continue
        if re.fullmatch(r"\[.+\]", line):
            section = line[1:-1]
        elif section and key and "=" in line and not line.startswith("[") and "\0" not in line:
            yield Setting(section, key, value)
        elif line.startswith(("\ufeff", "\udcff", "\udcfe")):
            raise ActionError(f"{path} begins with a byte order mark, which pgBackRest rejects; save it as UTF-8 without one")
        else:
            raise ActionError(f"line {number} of {path} is invalid; expected [SECTION], NAME=VALUE within a section, or # COMMENT")


def current_name(key: str) -> str:
    for old, new in _OLD_NAMES:
        if match := re.fullmatch(old, key):
            key = match.expand(new)
    return key


def example(instance: PostgresInstance, stanza: str) -> tuple[str, ...]:
    """Return the lines of a minimal configuration."""
    repository = ("[global]", "repo1-path=/SHARED/DIRECTORY", "repo1-retention-full-type=time", "repo1-retention-full=30")
    return (*repository, f"[{stanza}]", *(f"{name}={value}" for name, value in server_options(instance).items()))


def server_options(instance: PostgresInstance) -> Mapping[str, str]:
    return {"pg1-path": str(instance.data_dir), "pg1-port": str(instance.port), "pg1-socket-path": str(instance.socket_dir)}


def _format_lines(settings: list[Setting]) -> tuple[str, ...]:
    sections: dict[str, list[str]] = {}
    for setting in dict.fromkeys(settings):
        sections.setdefault(setting.section, []).append(f"{setting.key}={setting.value}")
    return tuple(line for section, lines in sections.items() for line in (f"[{section}]", *lines))
