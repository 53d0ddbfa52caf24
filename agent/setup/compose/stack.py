"""Assembles, validates and writes quorate's files for a Compose project. Of the user's files, only ignore files are changed."""

from __future__ import annotations

import contextlib
import copy
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import cast

from agent.configuration.loader import parse, read_text
from agent.configuration.parsing.document import read_foreign_document
from agent.setup import consul_server, credentials
from agent.setup.assembly import overlay
from agent.setup.atomic_files import has_text, make_private_directory, make_public_directory, write_atomically, write_if_changed
from agent.setup.build_contexts import Build
from agent.setup.compose import group, image
from agent.setup.compose.command import DockerError, run_compose, run_docker
from agent.setup.compose.draft import StackDraft
from agent.setup.compose.group import Adoption
from agent.setup.compose.inspection import inheritance_obstacle
from agent.setup.compose.interpolation import escape
from agent.setup.compose.override import (
    API_PORT,
    DOCKER_SOCKET,
    SECRETS_DIR,
    SIDECAR,
    STATE_VOLUME,
    Definition,
    Layout,
    render_override,
    sidecar_service,
)
from agent.setup.compose.project import Project, defining_file
from agent.setup.compose.proxy import haproxy_configuration
from agent.setup.compose.volumes import lasting_volumes, original_mount
from agent.setup.draft import subsections
from agent.setup.import_result import Keys
from agent.setup.own_files import MARKER, ignore_secrets, require_replaceable
from agent.setup.render import render_configuration
from agent.toolkit import shipped
from agent.toolkit.clock import SystemClock
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.secrets import read_secret

DEFAULT_UID = 999
ADOPTION_FILE = "failover.json"
GENERATED_SECRETS = ("operator.token", "read.token")
GROUP_SECRETS = ("peer.key", *(f"{key}.password" for key in group.ROLES))


@dataclass(slots=True)
class StackFiles:
    """The files for one project, before they are written."""

    output: Path
    port: int
    context: image.BuildContext
    uses_docker_socket: bool
    builds: tuple[Build, ...]
    """The project's own builds, which must not get the secrets."""
    texts: dict[Path, str] = field(default_factory=dict)
    secrets: dict[str, str] = field(default_factory=dict)
    """The generated secrets. A file that exists is not written again."""
    passwords: dict[str, str] = field(default_factory=dict)
    """The services' own passwords."""
    rehearsal: str = ""
    """With a group, an override file that only tests whether a member could start."""

    @property
    def directory(self) -> Path:
        return self.output.parent

    def require_replaceable(self) -> None:
        """Raise ConfigurationError if `write` would replace a file of the user's."""
        changed = [path for path, text in self.texts.items() if not has_text(path, text)]
        dockerfile = self.directory / "image" / "Dockerfile"
        require_replaceable((*changed, dockerfile if os.path.lexists(dockerfile) else dockerfile.with_name(image.ARCHIVE)))

    def write_secrets(self) -> Iterator[str]:
        if not self.directory.exists() or not any(self.directory.iterdir()):
            make_public_directory(self.directory)  # the agent runs as another user
        elif self.directory.stat().st_mode & 0o005 != 0o005:
            yield f"warning: the sidecar runs as another user, and may be unable to read {self.directory}; run chmod o+rx on it"
        directory = self.directory / "secrets"
        server_names = ["coordinator"] if credentials.SERVER in self.secrets else []
        secret_files = (directory / name for name in (*self.secrets, *self.passwords, *server_names))
        yield from ignore_secrets(secret_files, self.output, self.texts[self.output], self.builds)
        kept = {name for name in self.secrets if os.path.lexists(directory / name)} - {credentials.SERVER}  # it follows the addresses
        missing = {name: secret for name, secret in self.secrets.items() if name not in kept}
        for name, secret in (missing | self.passwords).items():
            write_if_changed(directory / name, f"{secret}\n", 0o600)
        if credentials.SERVER in self.secrets:
            mounted = self.directory / group.SERVER_SECRETS
            make_private_directory(mounted.parent)
            make_public_directory(mounted)
            for name in self.secrets.keys() & {credentials.CA, credentials.SERVER, credentials.GOSSIP}:
                write_atomically(mounted / name, f"{self.secrets[name]}\n", mode=0o644, keeps_backup=False)

    def write_build_context(self, directory: Path) -> None:
        for name, content in (("Dockerfile", self.context.dockerfile.encode()), (image.ARCHIVE, self.context.archive)):
            write_atomically(directory / name, content.decode("utf-8", "surrogateescape"), mode=0o644, keeps_backup=False)

    def write(self) -> Iterator[str]:
        """Write all files, the override file last, and yield a message for each that the user may want to read."""
        yield from self.write_secrets()
        yield f"wrote the secrets to {self.directory / 'secrets'}"
        self.write_build_context(self.directory / "image")
        for path, text in self.texts.items():
            yield write_if_changed(path, text, 0o644)


def read_adoption(output: Path) -> Adoption | None:
    """Return the stored description of the project's failover group, or None if it has none. Raises ConfigurationError."""
    path = output.with_name(ADOPTION_FILE)
    try:
        return loads(Adoption, read_text(path).encode()) if path.exists() else None
    except CodecError as error:
        raise ConfigurationError((f"{path} is damaged ({error}); restore it from your version control or a backup",)) from None


def write_adoption(output: Path, adoption: Adoption) -> None:
    write_atomically(output.with_name(ADOPTION_FILE), dumps(adoption, indent=2).decode() + "\n", mode=0o644, keeps_backup=False)


def assemble(
    project: Project, draft: StackDraft, output: Path, answers: Keys, adoption: Adoption | None, removed: Adoption | None = None
) -> StackFiles:
    """Return the validated files. `removed` is a group to take out of the existing configuration. Raises ConfigurationError."""
    if SIDECAR in project.services:
        raise ConfigurationError((f"{project.files.main}: the project already has a service named {SIDECAR}",))
    existing = _read_existing(output)
    keys = _configuration(draft, copy.deepcopy(existing), adoption, removed)
    overlay(keys, answers)
    text = read_text(output, newline="") if keys == existing else render_configuration(keys)
    parse(text, str(output), os.environ)
    published = {port for service in project.services.values() for port in service.published_ports}
    uses_socket = any(check.get("type") == "docker" for check in subsections(keys, "checks").values())
    context = image.build_context(has_proxy=adoption is not None)
    files = StackFiles(output, next(port for port in count(API_PORT) if port not in published), context, uses_socket, project.builds)
    files.secrets = _secrets(output.parent / "secrets", adoption)
    files.passwords = draft.passwords
    files.texts[output] = text
    if adoption is not None:
        files.texts |= {output.with_name(name): content for name, content in _group_files(adoption).items()}
    files.texts[project.files.override] = _override(project, draft, output, files, adoption)
    files.require_replaceable()
    return files


def _read_existing(output: Path) -> Keys:
    """Return the keys of an earlier run's file, with the user's changes and with its variables unexpanded."""
    if not output.exists():
        return {}
    text = read_text(output)
    parse(text, str(output), os.environ)
    return cast("Keys", read_foreign_document(text))


def _configuration(draft: StackDraft, keys: Keys, adoption: Adoption | None, removed: Adoption | None) -> Keys:
    """Add what is missing to the keys of the existing file. Nothing that it has is changed, except by adding or removing the group."""
    if removed is not None:
        _remove_group(keys, removed)
    if adoption is not None and adoption.group not in subsections(keys.copy(), "groups"):
        overlay(keys, group.configuration_keys(adoption))
    if adoption is not None:
        _convert_group(keys, adoption)
    sections = {"api": {"tokens_file": f"{SECRETS_DIR}/tokens.yaml"}, "nodes": {SIDECAR: {"listen": f"0.0.0.0:{API_PORT}"}}}
    for name, defaults in (*sections.items(), ("checks", draft.checks)):
        section = keys.setdefault(name, {})
        if isinstance(section, dict):
            section |= {key: value for key, value in cast("Keys", defaults).items() if key not in section}
    if adoption is not None:
        for check in subsections(keys, "checks").values():
            check.setdefault("on", [SIDECAR])
    return keys


def _convert_group(keys: Keys, adoption: Adoption) -> None:
    """Change the keys of a group whose members had sidecars."""
    postgres = subsections(keys, "groups")[adoption.group].get("postgres")
    if isinstance(postgres, dict) and postgres.get("bin_dir") == group.SIDECAR_BIN_DIR:
        postgres["bin_dir"] = group.BIN_DIR
        listed = postgres.get("keep_slots")
        if slots := [*dict.fromkeys((*(map(str, listed) if isinstance(listed, list) else ()), *adoption.kept_slots))]:
            postgres["keep_slots"] = [*slots]


def _remove_group(keys: Keys, adoption: Adoption) -> None:
    entries = {"groups": (adoption.group,), "nodes": (SIDECAR, *adoption.members), "checks": tuple(adoption.servers)}
    for name, removed in (*entries.items(), ("api", ("peer_key_file",)), ("coordination", (adoption.coordinator,))):
        section = keys.get(name)
        if isinstance(section, dict):
            keys[name] = {key: value for key, value in section.items() if key not in removed}
        if not keys.get(name):
            keys.pop(name, None)


def _secrets(directory: Path, adoption: Adoption | None) -> dict[str, str]:
    """Return the generated secrets. Those of an earlier run are kept."""
    clock = SystemClock()
    secrets = {
        name: read_secret(directory / name) if (directory / name).exists() else "".join(clock.nonce() for _ in range(4))
        for name in (*GENERATED_SECRETS, *(() if adoption is None else GROUP_SECRETS))
    }
    if adoption is not None and adoption.has_tls:
        addresses = [*map(adoption.address, adoption.servers)]
        secrets |= credentials.complete_credentials(directory, has_gossip=adoption.coordinator == "consul", server_hosts=addresses)
    entries = (f'  - {{name: {role}, roles: [{role}], token: "{secrets[f"{role}.token"]}"}}' for role in ("operator", "read"))
    return secrets | {"tokens.yaml": "\n".join(("tokens:", *entries))}


def _group_files(adoption: Adoption) -> Mapping[str, str]:
    files = {"haproxy.cfg": haproxy_configuration(adoption)}
    if adoption.coordinator == "consul":  # etcd's settings are in the override file
        consul = (shipped.directory() / "config/compose/consul.hcl").read_text().partition("\n")[2]
        access = consul_server.tls_settings() if adoption.has_tls else 'client_addr = "0.0.0.0"\n'
        files["consul.hcl"] = f"{MARKER}.\n" + consul.replace('"consul', '"quorate-consul') + access
    return files


def _override(project: Project, draft: StackDraft, output: Path, files: StackFiles, adoption: Adoption | None) -> str:
    uid = DEFAULT_UID if adoption is None else adoption.uid
    layout = Layout(_relative(project, output.parent), escape(output.name), files.context.version, uid)
    state_volume = STATE_VOLUME if adoption is None else f"{adoption.group}-witness-state"
    socket = _docker_socket(project) if files.uses_docker_socket else None
    sidecar = sidecar_service(layout, state_volume, draft.networks, draft.compose_secrets, files.port, socket)
    for source, path in draft.mounts.items():
        sidecar["volumes"].append(f"{_relative(project, Path(source)) if source.startswith('/') else source}:{path}:ro")
    sections: dict[str, Definition] = {"services": {SIDECAR: sidecar}, "volumes": {STATE_VOLUME: {}}}
    if adoption is not None:
        origin = _origin(project, adoption)
        sections["services"] = group.group_services(adoption, origin, layout, sidecar)
        sections["volumes"] |= {name: {} for name in (*adoption.volumes, layout.programs)}
        for name in lasting_volumes(project, adoption):
            sections["volumes"][name] = {"external": True, "name": f"{project.name}_{name}"}
        sections["networks"] = {group.NETWORK: group.network_definition(adoption)}
        rehearsal = group.rehearsal_services(adoption, origin, layout, sidecar)
        files.rehearsal = render_override({"services": rehearsal, "volumes": {layout.programs: {}}})
    text = render_override(sections)
    _validate_override(project, text)
    return text


def _origin(project: Project, adoption: Adoption) -> group.Origin:
    mount = original_mount(project, adoption)
    if obstacle := inheritance_obstacle(project, project.services[adoption.service]):
        raise ConfigurationError((f"the members would differ from {adoption.service}, because {obstacle}. Nothing was written",))
    file = os.path.relpath(defining_file(project.files, adoption.service), project.files.directory)
    source = _relative(project, Path(mount.source)) if mount.is_bind else mount.source
    return group.Origin(project.services[adoption.service], file, source)


def _validate_override(project: Project, text: str) -> None:
    try:
        run_compose((*project.files.original_options, "-f", "-"), "config", "--quiet", stdin=text)
    except DockerError as error:
        sentence = f"Compose rejects the override file, so nothing was written: {error}. A failover group needs Compose 2.24.4 or later"
        raise ConfigurationError((sentence,)) from None


def _relative(project: Project, path: Path) -> str:
    """Return the path as a Compose file writes it."""
    is_inside = path.is_relative_to(project.files.directory)
    return escape(f"./{path.relative_to(project.files.directory)}" if is_inside else str(path))


def _docker_socket(project: Project) -> str:
    """Return the socket that the project itself mounts, or else that of the Docker CLI."""
    mounts = (mount for service in project.services.values() for mount in service.mounts)
    host = os.environ.get("DOCKER_HOST", "")
    if not host:
        with contextlib.suppress(DockerError):
            host = run_docker("context", "inspect", "--format", "{{.Endpoints.docker.Host}}").strip()
        host = host if host.startswith("unix:///run/user/") else ""  # rootless; Docker Desktop's socket cannot be mounted
    default = host.removeprefix("unix://") if host.startswith("unix://") else DOCKER_SOCKET
    return escape(next((mount.source for mount in mounts if mount.is_bind and str(mount.target) == DOCKER_SOCKET), default))
