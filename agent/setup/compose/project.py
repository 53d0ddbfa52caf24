"""Reads a Compose project into one form, whichever syntax its files use. Compose itself resolves them if it is installed."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath

from agent.configuration.loader import read_text
from agent.configuration.parsing.document import Tree, UnreadableDocument, read_foreign_document
from agent.setup.build_contexts import Build
from agent.setup.compose.command import DockerError, is_compose_available, run_compose
from agent.setup.compose.dockerfile import BuiltImage, parse_dockerfile
from agent.setup.compose.files import (
    ComposeFiles,
    habitual_files,
    is_among,
    matches,
    named_files,
    read_variables,
    running_files,
    select_files,
)
from agent.setup.compose.interpolation import interpolate_tree
from agent.setup.compose.merging import merge
from agent.setup.import_result import Remark
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.masking import remember, secrets_in_variables

MAX_SERVICES = 200
MAX_MOUNTED_FILES = 20
_TAG = re.compile(r"(?<=[:-] )!(?:reset|override)\b")
_PORT = re.compile(r"(?:.*:)?([0-9]{1,5})(?:-[0-9]+)?(?:/tcp)?")
_PUBLISHED_PORT = re.compile(r"(?:.*:)?([0-9]{1,5}):[^:]+")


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
    """One service. `definition` has its keys as they are in the file."""

    name: str
    definition: Mapping[str, Tree]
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
    is_resolved: bool
    """Compose has resolved the file."""
    remarks: list[Remark] = field(default_factory=list)
    mismatch: str = ""
    """Says how the containers were started, if that differs from `files`."""
    builds: tuple[Build, ...] = ()
    """Also those of services whose profile is not active."""


def read_project(sources: Sequence[Path], env_files: Sequence[Path] = (), name: str = "") -> Project:
    """Read the project to which these Compose files belong. Raises QuorateError."""
    is_resolved = is_compose_available()
    named = named_files(sources, env_files, name)
    habitual = habitual_files(named)
    remarks: list[Remark] = []
    running = None
    try:
        running = running_files(named) if is_resolved else None
    except DockerError as error:
        remarks.append(Remark("docker ps", f"cannot find out with which files the stack was started: {error}", is_warning=True))
    files = select_files(named, habitual, running)
    remarks += _omitted_files(files, habitual)
    environment = files.file_variables | dict(os.environ)
    remember(files.directory, secrets_in_variables(environment))
    tree = resolve(files) if is_resolved else _merged(files, environment, remarks)
    remarks += _inactive_services(files, tree) if is_resolved else _unresolved_parts(files, tree)
    definitions = mapping(tree.get("services"))
    if not 0 < len(definitions) <= MAX_SERVICES:
        raise ConfigurationError((f"{files.main}: expected 1 to {MAX_SERVICES} services under `services`",))
    services = {
        service: _service(service, mapping(definition), mapping(tree.get("configs")), files.directory, environment)
        for service, definition in definitions.items()
        if is_resolved or not mapping(definition).get("profiles")
    }
    remember(files, (secret for service in services.values() for secret in secrets_in_variables(service.environment)), services)
    name = files.name or str(environment.get("COMPOSE_PROJECT_NAME") or tree.get("name") or files.directory.name)
    name = re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("_-") or "default"
    if running is not None and not named.name and resolve(replace(files, name="")).get("name") == name:
        files = replace(files, name="")
    mismatch = "" if running is None or matches(files, running) else f"the stack was started with `{running.original_command_text}`"
    builds = tuple(dict.fromkeys(_builds(files, definitions, environment)))
    return Project(name, files, services, mapping(tree.get("volumes")), is_resolved, remarks, mismatch, builds)


def resolve(files: ComposeFiles, *options: str) -> dict[str, Tree]:
    """Return the user's files as Compose resolves them. Raises ConfigurationError."""
    try:
        text = run_compose(files.original_options, "config", *options)
    except DockerError as error:
        raise ConfigurationError((f"`{files.original_command_text} config` fails in {files.directory}: {error}",)) from None
    return mapping(interpolate_tree(_parse(files.main, text), {}))  # Compose prints each $ as $$


def defining_file(files: ComposeFiles, service: str) -> Path:
    """Return the first file that has this service. One that is included counts as part of the main file."""
    return next((file for file in files.original if service in _declared_services(file)), files.main)


def _merged(files: ComposeFiles, environment: Mapping[str, str], remarks: list[Remark]) -> dict[str, Tree]:
    tree: Tree = {}
    for file in files.original:
        text = read_text(file)
        if file != files.main and _TAG.search(text):
            remarks.append(Remark(file.name, "ignored, because its tags need `docker compose`, which is not installed", is_warning=True))
        else:
            tree = merge(tree, interpolate_tree(_parse(file, text), environment))
    return mapping(tree)


def _parse(path: Path, text: str) -> dict[str, Tree]:
    try:
        return read_foreign_document(text)
    except UnreadableDocument as error:
        raise ConfigurationError((f"{path}: line {error.line}: {error.sentence}",)) from None


def _declared_services(file: Path) -> dict[str, Tree]:
    with contextlib.suppress(ConfigurationError):
        return mapping(_parse(file, _TAG.sub("", read_text(file))).get("services"))
    return {}


def _omitted_files(files: ComposeFiles, habitual: ComposeFiles) -> Iterator[Remark]:
    """Yield a warning for each file that a plain `docker compose` loads, but `init` does not."""
    for file in habitual.original:
        if not is_among(file, files.original):
            yield Remark(file.name, "not read, although Compose loads it by default; if the stack uses it, add --from", is_warning=True)


def _inactive_services(files: ComposeFiles, resolved: Mapping[str, Tree]) -> Iterator[Remark]:
    for name in dict.fromkeys(name for file in files.original for name in _declared_services(file)):
        if name not in mapping(resolved.get("services")):
            yield Remark(name, "not monitored, because its profile is not active; to include it, set COMPOSE_PROFILES")


def _unresolved_parts(files: ComposeFiles, tree: Mapping[str, Tree]) -> Iterator[Remark]:
    sentence = "ignored, because `docker compose` is not installed here"
    if "include" in tree:
        yield Remark("include", sentence, is_warning=True)
    for name, definition in mapping(tree.get("services")).items():
        if "extends" in mapping(definition):
            yield Remark(f"{name}.extends", sentence, is_warning=True)
        for entry in _items(mapping(definition).get("env_file")):
            if isinstance(entry, str) and not (files.directory / entry).is_file():
                yield Remark(f"{name}.env_file", f"{entry} does not exist", is_warning=True)
        if mapping(definition).get("profiles"):
            yield Remark(name, "not monitored, because it belongs to a profile")


def _service(
    name: str, definition: Mapping[str, Tree], configs: Mapping[str, Tree], directory: Path, inherited: Mapping[str, str]
) -> Service:
    environment: dict[str, str] = {}
    for entry in _items(definition.get("env_file")):
        environment |= read_variables(directory / str(mapping(entry).get("path", entry)))
    deploy = mapping(definition.get("deploy"))
    replicas = str(deploy.get("replicas") or definition.get("scale") or "1")
    ports = [*_items(definition.get("ports")), *_items(definition.get("expose"))]
    networks = definition.get("networks") or ["default"]
    config_files = _references(definition.get("configs"), "/")
    config_mounts = (
        Mount(str(directory / str(file)), PurePosixPath(path))
        for path, config in config_files.items()
        if (file := mapping(configs.get(config)).get("file"))
    )
    volumes = {mount.target: mount for entry in _items(definition.get("volumes")) if (mount := _mount(entry, directory))}
    built = _built_image(definition.get("build"), directory, inherited)
    entrypoint = words(definition.get("entrypoint"))
    command = words(definition.get("command")) or (() if entrypoint else built.command)
    return Service(
        name=name,
        definition=definition,
        image=built.base or str(definition.get("image") or ""),
        command=(*(entrypoint or built.entrypoint), *command),
        environment=environment | _assignments(definition.get("environment"), inherited),
        labels=_assignments(deploy.get("labels"), {}) | _assignments(definition.get("labels"), {}),
        ports=tuple(dict.fromkeys(filter(None, map(_container_port, ports)))),
        published_ports=tuple(filter(None, map(_published_port, ports))),
        healthcheck=_healthcheck(mapping(definition.get("healthcheck"))),
        networks=() if definition.get("network_mode") else tuple(map(str, networks if isinstance(networks, dict) else _items(networks))),
        replicas=int(replicas) if re.fullmatch("[0-9]{1,4}", replicas) else 1,
        mounts=(*volumes.values(), *config_mounts),
        inline_files=dict(built.files)
        | {path: str(mapping(configs.get(config)).get("content") or "") for path, config in config_files.items()},
        secrets=_references(definition.get("secrets"), "/run/secrets"),
    )


def _builds(files: ComposeFiles, definitions: Mapping[str, Tree], environment: Mapping[str, str]) -> Iterator[Build]:
    """Yield each context of each service. Compose omits the services of inactive profiles, so those are read from the files."""
    builds = [mapping(definition).get("build") for definition in definitions.values()]
    for file in files.original:
        inactive = (definition for name, definition in _declared_services(file).items() if name not in definitions)
        builds += (interpolate_tree(mapping(definition).get("build"), environment) for definition in inactive)
    for build in filter(None, builds):
        options = {"context": build} if isinstance(build, str) else mapping(build)
        paths = (str(options.get("context") or "."), *_assignments(options.get("additional_contexts"), {}).values())
        contexts = [files.directory / os.path.expanduser(path) for path in paths]  # noqa: PTH111 - as in `_mount`
        yield from (Build(context, contexts[0] / str(options.get("dockerfile") or "Dockerfile")) for context in contexts)


def _built_image(build: Tree, directory: Path, inherited: Mapping[str, str]) -> BuiltImage:
    options = {"context": build} if isinstance(build, str) else mapping(build)
    context = directory / str(options.get("context") or ".")
    with contextlib.suppress(ConfigurationError, ValueError):
        if options:
            text = options.get("dockerfile_inline") or read_text(context / str(options.get("dockerfile") or "Dockerfile"), errors="replace")
            return parse_dockerfile(str(text), context, _assignments(options.get("args"), inherited), str(options.get("target") or ""))
    return BuiltImage()


def mapping(value: Tree) -> dict[str, Tree]:
    """Return the value if it is a mapping, and otherwise an empty one."""
    return value if isinstance(value, dict) else {}


def _items(value: Tree) -> list[Tree]:
    if isinstance(value, list):
        return value
    return [] if value is None else [value]


def is_true(value: Tree) -> bool:
    return str(value).lower() == "true"


def words(value: Tree) -> list[str]:
    """Return the words of a command, which may be a list or a line."""
    if not isinstance(value, str):
        return [str(word or "") for word in _items(value)]
    try:
        return shlex.split(value)
    except ValueError:
        return value.split()


def _assignments(value: Tree, inherited: Mapping[str, str]) -> dict[str, str]:
    """Return the entries of a mapping, or of a list of NAME=VALUE. A name without a value gets the inherited one."""
    if isinstance(value, dict):
        return {name: inherited.get(name, "") if text is None else str(text) for name, text in value.items()}
    entries = (str(entry).partition("=") for entry in _items(value))
    return {name: text if separator else inherited.get(name, "") for name, separator, text in entries}


def _references(value: Tree, directory: str) -> dict[str, str]:
    """Return the names of a service's secrets or configs, by their paths in the container."""
    references = {}
    for entry in _items(value):
        name = str(mapping(entry).get("source", entry))
        references[str(PurePosixPath(directory, str(mapping(entry).get("target") or name)))] = name
    return references


def _container_port(entry: Tree) -> int | None:
    if isinstance(entry, dict):
        entry = f"{entry.get('target')}/{entry.get('protocol') or 'tcp'}"
    match = _PORT.fullmatch(str(entry))
    return int(match[1]) if match and int(match[1]) < 65536 else None


def _published_port(entry: Tree) -> int | None:
    match = _PUBLISHED_PORT.fullmatch(f"{entry.get('published')}:0" if isinstance(entry, dict) else str(entry))
    return int(match[1]) if match else None


def _healthcheck(healthcheck: Mapping[str, Tree]) -> str:
    words = [str(word) for word in _items(healthcheck.get("test"))]
    if str(healthcheck.get("disable")).lower() == "true" or words == ["NONE"]:
        return ""
    if healthcheck and not words:
        return "the image's own"
    return shlex.join(words[1:]) if words[:1] == ["CMD"] else " ".join(word for word in words if word != "CMD-SHELL")


def _mount(entry: Tree, directory: Path) -> Mount:
    if isinstance(entry, dict):
        source = str(entry.get("source") or "")
        target = str(entry.get("target"))
    else:
        source, target, *_ = str(entry).split(":") if ":" in str(entry) else ("", str(entry))
    if source.startswith((".", "~")):
        source = os.path.normpath(directory / os.path.expanduser(source))  # noqa: PTH111 - pathlib raises an error for an unknown user
    return Mount(source, PurePosixPath(target))
