"""Determines how the user runs Compose: on which files, with which variables and under which project name.

With `-f`, Compose no longer reads COMPOSE_FILE or looks for an override file. A command that adds quorate's file must therefore name all
that Compose would have found, or it changes the user's services.
"""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from agent.configuration.loader import read_text
from agent.setup.compose.command import DockerError, read_config, run_docker
from agent.setup.compose.interpolation import escape
from agent.setup.compose.override import SIDECAR
from agent.setup.own_files import is_generated
from agent.toolkit.errors import ConfigurationError, UsageError

DEFAULT_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_NAMES = ("compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml")
"""The files that Compose looks for. It loads the first that exists of each list."""
EXPLICIT_OVERRIDE = "compose.quorate.yaml"
LIST_TIMEOUT_S = 15.0
_LABELS = ("service", "project", "project.working_dir", "project.config_files", "project.environment_file")


@dataclass(frozen=True)
class ComposeFiles:
    """The user's files, in the order in which Compose merges them. An empty `name` or `env_files` stands for Compose's default."""

    original: tuple[Path, ...]
    directory: Path
    env_files: tuple[Path, ...] = ()
    name: str = ""

    @property
    def main(self) -> Path:
        return self.original[0]

    @property
    def default_env_files(self) -> tuple[Path, ...]:
        return tuple(filter(Path.is_file, (self.directory / ".env",)))

    @cached_property
    def variables(self) -> dict[str, str]:
        """The environment, and the variables that Compose reads from the environment files. Raises ConfigurationError."""
        paths = [escape(str(file)) for file in self.env_files or self.default_env_files]
        if not paths:
            return dict(os.environ)
        try:  # `config --environment` is ambiguous for a value of several lines, and Debian 13's Compose lacks it
            reader = read_config(("--env-file", os.devnull), services={"reader": {"image": "none", "env_file": paths}})
        except DockerError as error:
            raise ConfigurationError((f"Compose cannot read an environment file: {error}",)) from None
        variables = reader["services"]["reader"].get("environment", {})
        return {name: value for name, value in variables.items() if value is not None} | dict(os.environ)

    @property
    def listed(self) -> tuple[Path, ...]:
        """The files in COMPOSE_FILE."""
        names = self.variables.get("COMPOSE_FILE", "").split(self.variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep)
        return tuple(_absolute(self.directory / name) for name in names if name)

    @property
    def override(self) -> Path:
        """The file that quorate adds. That of an earlier run is kept."""
        candidates = (self.directory / name for name in (EXPLICIT_OVERRIDE, *OVERRIDE_NAMES))
        name = (
            f"{self.main.stem}.override{self.main.suffix}"
            if len(self.original) == 1 and self._is_found(self.original)
            else EXPLICIT_OVERRIDE
        )
        return next(filter(is_generated, candidates), self.directory / name)

    @property
    def original_options(self) -> tuple[str, ...]:
        """The options for Compose, without quorate's file."""
        return self._options(self.original, None)

    @property
    def combined_options(self) -> tuple[str, ...]:
        return self._options((*self.original, self.override), None)

    @property
    def command_text(self) -> str:
        """The command with which the user runs Compose on all files, in `directory`."""
        files = (*self.original, self.override)
        is_automatic = self._is_found(files if self.override.exists() else self.original) and self.override.name in OVERRIDE_NAMES
        return shlex.join(("docker", "compose", *(() if is_automatic else self._options(files, self.directory))))

    @property
    def original_command_text(self) -> str:
        return shlex.join(("docker", "compose", *self._options(self.original, self.directory)))

    def _is_found(self, files: tuple[Path, ...]) -> bool:
        """Return whether Compose needs no option to load exactly these files."""
        is_plain = not self.name and not self.env_files
        return is_plain and not self.listed and _default_files(self.directory) == files

    def _options(self, files: Sequence[Path], base: Path | None) -> tuple[str, ...]:
        def text(path: Path) -> str:
            return str(path.relative_to(base) if base is not None and path.is_relative_to(base) else path)

        return (
            *(("-p", self.name) if self.name else ()),
            *(("--project-directory", text(self.directory)) if self.directory != self.main.parent else ()),
            *(word for file in self.env_files for word in ("--env-file", text(file))),
            *(word for file in files for word in ("-f", text(file))),
        )


def named_files(sources: Sequence[Path], env_files: Sequence[Path] = (), name: str = "") -> ComposeFiles:
    """Return exactly what the command line names, without quorate's own file. Raises QuorateError."""
    original = _users_files(sources)
    if not original:
        raise UsageError(f"--from: {sources[0]} was written by quorate; name your own Compose files")
    env_files = env_files or [Path(file) for file in os.environ.get("COMPOSE_ENV_FILES", "").split(",") if file]
    for file in env_files:
        read_text(file, errors="replace")
    return ComposeFiles(original, original[0].parent, tuple(map(_absolute, env_files)), name or os.environ.get("COMPOSE_PROJECT_NAME", ""))


def habitual_files(named: ComposeFiles) -> ComposeFiles:
    """Return what Compose loads without `-f`: in the current directory if that includes the first named file, or else beside it."""
    for directory in (Path.cwd(), named.directory):
        original = _users_files(ComposeFiles((), directory, named.env_files).listed or _default_files(directory))
        if named.main in original:
            break
    if not original:
        return named
    env_files = named.env_files
    if not env_files and directory != original[0].parent and (directory / ".env").is_file():  # Compose reads both, but with -f only one
        env_files = tuple(filter(Path.is_file, (original[0].with_name(".env"), directory / ".env")))
    return ComposeFiles(original, original[0].parent, env_files, named.name)


def running_files(named: ComposeFiles) -> ComposeFiles | None:
    """Return how the project's newest container was started, or None if it has none. Raises DockerError and UsageError."""
    template = ",".join(f'{{{{json (.Label "com.docker.compose.{label}")}}}}' for label in _LABELS)
    listing = run_docker(
        "ps", "--all", "--filter", "label=com.docker.compose.oneoff=False", "--format", f"[{template}]", timeout_s=LIST_TIMEOUT_S
    )
    projects: dict[str, ComposeFiles] = {}
    for service, name, directory, files, env_files in map(json.loads, listing.splitlines()):  # the newest is first
        if service != SIDECAR and named.name in ("", name) and is_among(named.main, _existing(files)):
            projects.setdefault(name, ComposeFiles(_users_files(_existing(files)), Path(directory), _existing(env_files), name))
    if len(projects) > 1:
        raise UsageError(f"{named.main} runs as the projects {', '.join(sorted(projects))}; select one with --project-name")
    return next(iter(projects.values()), None)


def select_files(named: ComposeFiles, habitual: ComposeFiles, running: ComposeFiles | None) -> ComposeFiles:
    """Return the files to use. Several named files are taken as they are, and a single one stands for all that it is run with."""
    usual = habitual if named.main in habitual.original else named
    selected = usual if running is None else replace(running, env_files=named.env_files or running.env_files or usual.env_files)
    if len(named.original) > 1:
        return replace(selected, original=named.original, directory=named.directory if running is None else running.directory)
    return selected


def matches(files: ComposeFiles, running: ComposeFiles) -> bool:
    """Return whether the containers were started with these files. They record an environment file only if it was named."""
    env_files = _real(files.env_files or files.default_env_files)
    has_same_variables = (
        env_files == _real(running.env_files) if running.env_files else all(file.name == ".env" for file in files.env_files)
    )
    return has_same_variables and _real(files.original) == _real(running.original)


def is_among(file: Path, files: Iterable[Path]) -> bool:
    return os.path.realpath(file) in _real(files)


def _default_files(directory: Path) -> tuple[Path, ...]:
    main, override = (tuple(filter(Path.exists, map(directory.joinpath, names)))[:1] for names in (DEFAULT_NAMES, OVERRIDE_NAMES))
    return main + override if main else ()


def _users_files(files: Iterable[Path]) -> tuple[Path, ...]:
    unique = dict.fromkeys(map(_absolute, files))
    return tuple(file for file in unique if file.name != EXPLICIT_OVERRIDE and not is_generated(file))


def _existing(label: str) -> tuple[Path, ...]:
    return tuple(Path(name) for name in label.split(",") if os.path.isfile(name))  # noqa: PTH113 - pathlib raises PermissionError


def _real(files: Iterable[Path]) -> list[str]:
    return [os.path.realpath(file) for file in files]


def _absolute(path: Path) -> Path:
    return Path(os.path.abspath(path))  # noqa: PTH100 - like Compose, it must not follow links
