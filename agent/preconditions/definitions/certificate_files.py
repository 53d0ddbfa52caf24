"""The certificates that the configuration names."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from pydantic import BaseModel

from agent.configuration.engine_section import instance_of
from agent.decision.severity import Severity
from agent.preconditions.certificates import file_expiry
from agent.preconditions.definition import Context, Observation, Scope, precondition

CA_KEYS = frozenset({"ca", "ca_file", "client_ca"})


def _files(context: Context) -> dict[Path, bool]:
    """Return this node's certificate files, and whether each has only CAs. Those of checks and notifications are left out."""
    configuration = context.configuration
    sections: list[object] = [configuration.api, configuration.coordination]
    for group in configuration.groups.values():
        if context.node in group.members:
            sections += [instance_of(group, context.node), group.follows_leader, group.remote_fence]
        elif context.node in group.witnesses:
            sections += [getattr(instance_of(group, member), "tls", None) for member in group.members]
    return dict(sorted(_named_files(sections), key=lambda entry: not entry[1]))


def _named_files(value: object, key: str = "") -> Iterator[tuple[Path, bool]]:
    if isinstance(value, Path) and (key == "cert" or key in CA_KEYS):
        yield value, key in CA_KEYS
    elif isinstance(value, BaseModel | dict):
        for name, child in dict(value).items():
            yield from _named_files(child, name)
    elif isinstance(value, list | tuple):
        for child in value:
            yield from _named_files(child)


@precondition(
    Scope.NODE,
    Severity.CRITICAL,
    consequence="connections that depend on it fail from then on",
    remedy="Replace the file with a renewed certificate",
    applies=_files,
    confirm_s=0.0,
)
def certificate_files(context: Context) -> Iterator[Observation]:
    """No certificate or CA of the API, the coordinator or a group [expires soon](security.md#certificates)."""
    for file, is_ca in context.once(_files).items():
        yield from file_expiry(context, file, is_ca=is_ca)
