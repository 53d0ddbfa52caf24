"""The checks for a Compose project while they are being chosen, and what the sidecar needs to run them."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

from agent.configuration.loader import read_text
from agent.configuration.parsing.document import Tree, UnreadableDocument, read_foreign_document
from agent.setup.compose.interpolation import escape
from agent.setup.compose.override import SECRETS_DIR
from agent.setup.compose.project import Service, mapping
from agent.setup.import_result import Keys, Remark, Value, to_name
from agent.toolkit.errors import ConfigurationError

WrittenChecks = Mapping[str, Mapping[str, Tree]]
"""The checks of a quorate.yaml by name, with their variables unexpanded."""


def read_checks(path: Path) -> WrittenChecks:
    """Return the checks that an earlier run has written. A missing or invalid file has none; its errors are reported elsewhere."""
    with contextlib.suppress(ConfigurationError, UnreadableDocument):
        return _checks_in(read_text(path))
    return {}


def docker_checks(text: str) -> list[str]:
    """Return the names of the checks in a valid quorate.yaml that need Docker's socket."""
    return [name for name, check in _checks_in(text).items() if check.get("type") == "docker"]


def _checks_in(text: str) -> WrittenChecks:
    return {name: mapping(check) for name, check in mapping(read_foreign_document(text).get("checks")).items()}


@dataclass(slots=True)
class StackDraft:
    """The checks, in the form of quorate.yaml."""

    project: str
    checks: dict[str, Keys] = field(default_factory=dict)
    passwords: dict[str, str] = field(default_factory=dict)
    """The passwords that were found in the Compose file, by file name."""
    compose_secrets: set[str] = field(default_factory=set)
    """The project's own secrets that the sidecar reads."""
    networks: set[str] = field(default_factory=set)
    mounts: dict[str, str] = field(default_factory=dict)
    """The path in the sidecar of each volume or directory whose file system it measures."""
    remarks: list[Remark] = field(default_factory=list)
    existing: WrittenChecks = field(default_factory=dict)
    """The checks that quorate.yaml already has. Each takes the place of a new check of the same name."""

    def remark(self, service: str, sentence: str) -> None:
        self.remarks.append(Remark(service, sentence))

    def mount(self, source: str, service: Service) -> str:
        """Give the sidecar a volume or directory of the service, and return its path there."""
        candidates = (f"/mnt/{to_name(service.name)}{'' if number == 1 else -number}" for number in count(1))
        return self.mounts.setdefault(source, next(path for path in candidates if path not in self.mounts.values()))

    def add_network_check(self, target: Service, name: str, check: Keys) -> str:
        """Add a check that connects to the service, and return its name."""
        if not self.networks & set(target.networks):
            self.networks.add(target.networks[0])
        return self.add(name, {key: _escaped(value) for key, value in check.items()})

    def has_container_check(self, service: Service) -> bool:
        """Return whether a new or an existing check asks Docker about the service."""
        checks = (*self.existing.values(), *(check for name, check in self.checks.items() if name not in self.existing))
        return any(str(check.get("compose_service")).endswith(f"/{escape(service.name)}") for check in checks)

    def add_container_check(self, service: Service, name: str, requires: str = "") -> str:
        """Add a check that asks Docker about the service's containers and their healthchecks, and return its name."""
        check: Keys = {"type": "docker", "level": "readiness"}
        check["compose_service"] = f"${{COMPOSE_PROJECT_NAME:-{self.project}}}/{escape(service.name)}"
        if service.replicas > 1:
            check["replicas"] = service.replicas
        if requires:
            check["requires"] = [requires]
        return self.add(name, check)

    def add(self, name: str, check: Keys) -> str:
        """Add a check under this name or, if it is taken, with a number. Return the name."""
        candidates = (to_name(name) if number == 1 else f"{to_name(name)[:58]}-{number}" for number in count(1))
        unique = next(candidate for candidate in candidates if candidate not in self.checks)
        self.checks[unique] = check
        return unique

    def password_option(self, service: Service, password: str) -> Keys:
        """Store a password that is written in the Compose file, and return the option that refers to it."""
        name = f"{service.name}.service.password"
        self.passwords[name] = password
        return {"password_file": f"{SECRETS_DIR}/{name}"}

    def password_file_option(self, service: Service, path: str) -> Keys | None:
        """Return the option for a password that the service reads from this file, or None if the file is unknown."""
        if path in service.secrets:
            self.compose_secrets.add(service.secrets[path])
            return {"password_file": f"{SECRETS_DIR}/{service.secrets[path]}"}
        password = (service.read_file(path) or "").partition("\n")[0]
        return self.password_option(service, password) if password else None


def _escaped(value: Value) -> Value:
    if isinstance(value, dict):
        return {key: _escaped(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_escaped(item) for item in value]
    return escape(value) if isinstance(value, str) else value
