"""Reads a Compose project from `docker compose config`, which merges its files, expands variables and prints only the long syntax."""

from __future__ import annotations

import contextlib
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from typing import Any

from agent.configuration.loader import read_text
from agent.configuration.parsing.document import Tree, UnreadableDocument, read_foreign_document
from agent.setup.build_contexts import Build
from agent.setup.compose.command import DockerError, read_config, require_compose
from agent.setup.compose.dockerfile import BuiltImage, parse_dockerfile
from agent.setup.compose.files import ComposeFiles, habitual_files, is_among, matches, named_files, running_files, select_files
from agent.setup.import_result import Remark
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.masking import remember, secrets_in_variables

MAX_SERVICES = 200
MAX_MOUNTED_FILES = 20
_TAG = re.compile(r"(?<=[:-] )!(?:reset|override)\b")
_BUILD_PATHS = ("context", "dockerfile", "additional_contexts")
_EXPOSED_PORT = re.compile(r"([0-9]{1,5})(?:-[0-9]+)?(?:/tcp)?")


@dataclass(frozen=True, slots=True)
class Mount:
    """A volume or a bind mount. The `source` of a bind mount is an absolute path, and that of an anonymous volume is empty."""

    source: str
    target: PurePosixPath

    @property
    def is_bind(self) -> bool:
        return self.source.startswith("/")


@dataclass(frozen=True, slots=True)
class Service:
    """One service. `definition` has its keys as Compose prints them."""

    name: str
    definition: Mapping[str, Any]
    image: str
    """The image that it runs or, if that is built, the one that its Dockerfile builds on."""
    command: tuple[str, ...]
    """The entry point and its arguments."""
    environment: Mapping[str, str]
    labels: Mapping[str, str]
    ports: tuple[int, ...]
    """The container's TCP ports that are published or exposed."""
    published_ports: tuple[int, ...]
    healthcheck: str
    networks: tuple[str, ...]
    """Empty if it has a `network_mode`."""
    replicas: int
    mounts: tuple[Mount, ...]
    inline_files: Mapping[str, str]
    """The content of each of its `configs` that is written in the Compose file, and of each configuration file that its
    Dockerfile copies, by its path in the container."""
    secrets: Mapping[str, str]
    """The name of each of its secrets, by its path in the container."""

    @property
    def image_name(self) -> str:
        """The last part of the image's name, without a tag: `postgres` for docker.io/library/postgres:17."""
        return self.image.partition("@")[0].rpartition("/")[2].partition(":")[0].lower()

    def read_file(self, path: str) -> str | None:
        """Return the text of a file that the Compose file puts into the container, or None if it is unknown."""
        for mount in self.mounts:
            if mount.is_bind and PurePosixPath(path).is_relative_to(mount.target):
                with contextlib.suppress(ConfigurationError):
                    return read_text(Path(mount.source, PurePosixPath(path).relative_to(mount.target)), errors="replace")
        return self.inline_files.get(path)

    def files_in(self, directory: str) -> list[str]:
        """Return the paths of the files that are known to be in a directory of the container."""
        paths = [*self.inline_files, *(str(mount.target) for mount in self.mounts)]
        for mount in self.mounts:
            if mount.is_bind and PurePosixPath(directory).is_relative_to(mount.target):
                with contextlib.suppress(OSError):
                    paths += (
                        f"{directory}/{file.name}"
                        for file in Path(mount.source, PurePosixPath(directory).relative_to(mount.target)).iterdir()
                    )
        return sorted(path for path in paths if PurePosixPath(path).parent == PurePosixPath(directory))[:MAX_MOUNTED_FILES]

    def file_texts(self) -> Iterator[str]:
        """Yield the text of each single file that is put into the container."""
        paths = [*self.inline_files, *(str(mount.target) for mount in self.mounts)]
        yield from filter(None, map(self.read_file, paths[:MAX_MOUNTED_FILES]))


@dataclass(frozen=True, slots=True)
class Project:
    """The services that `docker compose up` starts."""

    name: str
    files: ComposeFiles
    services: Mapping[str, Service]
    volumes: Mapping[str, Tree]
    remarks: list[Remark] = field(default_factory=list)
    mismatch: str = ""
    """Says how the containers were started, if that differs from `files`."""
    builds: tuple[Build, ...] = ()
    """Also those of services whose profile is not active."""


def read_project(sources: Sequence[Path], env_files: Sequence[Path] = (), name: str = "") -> Project:
    """Read the project to which these Compose files belong. Raises QuorateError."""
    require_compose()
    named = named_files(sources, env_files, name)
    habitual = habitual_files(named)
    remarks: list[Remark] = []
    running = None
    try:
        running = running_files(named)
    except DockerError as error:
        remarks.append(Remark("docker ps", f"cannot find out with which files the stack was started: {error}", is_warning=True))
    files = select_files(named, habitual, running)
    remarks += _omitted_files(files, habitual)
    remember(files.directory, secrets_in_variables(files.variables))
    tree = resolve(files)
    definitions = tree.get("services") or {}
    if not 0 < len(definitions) <= MAX_SERVICES:
        raise ConfigurationError((f"{files.main}: expected 1 to {MAX_SERVICES} services under `services`",))
    services = {key: _service(key, definition, tree.get("configs", {})) for key, definition in definitions.items()}
    remember(files, (secret for service in services.values() for secret in secrets_in_variables(service.environment)), services)
    inactive = [(key, mapping(keys)) for file in files.original for key, keys in _declared_services(file).items() if key not in services]
    sentence = "not monitored, because its profile is not active; to include it, set COMPOSE_PROFILES"
    remarks += (Remark(key, sentence) for key in dict(inactive))
    builds = tuple(dict.fromkeys(_builds([*definitions.values(), *_resolved_builds(files, [keys.get("build") for _, keys in inactive])])))
    if running is not None and not named.name and resolve(replace(files, name="")).get("name") == tree["name"]:
        files = replace(files, name="")
    mismatch = "" if running is None or matches(files, running) else f"the stack was started with `{running.original_command_text}`"
    return Project(tree["name"], files, services, mapping(tree.get("volumes")), remarks, mismatch, builds)


def resolve(files: ComposeFiles, *options: str) -> dict[str, Any]:
    """Return the user's files as Compose resolves them. Raises ConfigurationError."""
    try:
        return read_config(files.original_options, *options)
    except DockerError as error:
        raise ConfigurationError((f"`{files.original_command_text} config` fails in {files.directory}: {error}",)) from None


def defining_file(files: ComposeFiles, service: str) -> Path:
    """Return the first file that has this service. One that is included counts as part of the main file."""
    return next((file for file in files.original if service in _declared_services(file)), files.main)


def _declared_services(file: Path) -> dict[str, Tree]:
    """Return the services as they are written. Compose says neither which file has a service, nor what an inactive one builds."""
    with contextlib.suppress(ConfigurationError, UnreadableDocument):
        return mapping(read_foreign_document(_TAG.sub("", read_text(file))).get("services"))
    return {}


def _omitted_files(files: ComposeFiles, habitual: ComposeFiles) -> Iterator[Remark]:
    """Yield a warning for each file that a plain `docker compose` loads, but `init` does not."""
    for file in habitual.original:
        if not is_among(file, files.original):
            yield Remark(file.name, "not read, although Compose loads it by default; if the stack uses it, add --from", is_warning=True)


def _service(name: str, definition: dict[str, Any], configs: dict[str, Any]) -> Service:
    deploy = definition.get("deploy", {})
    ports = definition.get("ports", ())
    exposed = (int(match[1]) for port in definition.get("expose", ()) if (match := _EXPOSED_PORT.fullmatch(port)))
    config_files = {path: configs[config] for path, config in _references(definition.get("configs", ()), "/").items()}
    built = _built_image(definition.get("build"))
    entrypoint = definition.get("entrypoint")
    command = definition.get("command") or (() if entrypoint else built.command)
    return Service(
        name=name,
        definition=definition,
        image=built.base or definition.get("image", ""),
        command=(*(entrypoint or built.entrypoint), *command),
        environment=_set_values(definition.get("environment", {})),
        labels=deploy.get("labels", {}) | definition.get("labels", {}),
        ports=tuple(dict.fromkeys((*(port["target"] for port in ports if port.get("protocol", "tcp") == "tcp"), *exposed))),
        published_ports=tuple(int(port["published"]) for port in ports if str(port.get("published")).isdecimal()),
        healthcheck=_healthcheck(definition.get("healthcheck", {})),
        networks=tuple(definition.get("networks", ())),
        replicas=deploy.get("replicas", definition.get("scale", 1)),
        mounts=(
            *(Mount(volume.get("source", ""), PurePosixPath(volume["target"])) for volume in definition.get("volumes", ())),
            *(Mount(config["file"], PurePosixPath(path)) for path, config in config_files.items() if config.get("file")),
        ),
        inline_files={**built.files, **{path: config.get("content", "") for path, config in config_files.items()}},
        secrets=_references(definition.get("secrets", ()), "/run/secrets"),
    )


def _resolved_builds(files: ComposeFiles, builds: Sequence[Tree]) -> list[dict[str, Any]]:
    """Have Compose resolve the paths of these builds. Activating their profiles instead would fail if an `env_file` is missing."""
    paths = ({key: build[key] for key in _BUILD_PATHS if key in build} if isinstance(build, dict) else build for build in builds)
    services = {f"s{number}": {"build": build or "."} for number, build in enumerate(paths) if build is not None}
    options = ("--project-directory", str(files.directory), *(f"--env-file={file}" for file in files.env_files))
    return [*read_config(options, "--no-consistency", services=services)["services"].values()] if services else []


def _builds(definitions: Sequence[dict[str, Any]]) -> Iterator[Build]:
    """Yield each context of each service."""
    for build in filter(None, (definition.get("build") for definition in definitions)):
        dockerfile = Path(build["context"], build.get("dockerfile", "Dockerfile"))
        yield from (Build(Path(path), dockerfile) for path in (build["context"], *build.get("additional_contexts", {}).values()))


def _built_image(build: dict[str, Any] | None) -> BuiltImage:
    with contextlib.suppress(ConfigurationError, ValueError):
        if build:
            context = Path(build["context"])
            text = build.get("dockerfile_inline") or read_text(context / build.get("dockerfile", "Dockerfile"), errors="replace")
            return parse_dockerfile(text, context, _set_values(build.get("args", {})), build.get("target", ""))
    return BuiltImage()


def mapping(value: Tree) -> dict[str, Tree]:
    """Return the value if it is a mapping, and otherwise an empty one."""
    return value if isinstance(value, dict) else {}


def _set_values(variables: Mapping[str, str | None]) -> dict[str, str]:
    return {name: value for name, value in variables.items() if value is not None}


def _references(entries: Sequence[Mapping[str, str]], directory: str) -> dict[str, str]:
    """Return the names of a service's secrets or configs, by their paths in the container."""
    return {str(PurePosixPath(directory, entry.get("target") or entry["source"])): entry["source"] for entry in entries}


def _healthcheck(healthcheck: Mapping[str, Any]) -> str:
    words = healthcheck.get("test", [])
    if healthcheck.get("disable") or words == ["NONE"]:
        return ""
    if healthcheck and not words:
        return "the image's own"
    return shlex.join(words[1:]) if words[:1] == ["CMD"] else " ".join(words[1:])
