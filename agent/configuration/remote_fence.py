"""Validation and placeholders of a group's `remote_fence`, which fences an old primary from another host. Pure.

{node}, {address} and {epoch} are replaced by the fenced node, its address in `nodes`, and the epoch in which it was the leader. Any other
placeholder is an error, because a typo would otherwise be noticed only during a failover.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from agent.configuration.address import docker_address
from agent.configuration.model import Configuration, Group, RemoteFence
from agent.configuration.parsing.document import Path, Problem
from agent.configuration.parsing.error_messages import did_you_mean

PLACEHOLDERS = ("{node}", "{address}", "{epoch}")
_BRACED = re.compile(r"\{[A-Za-z_]+\}")
_URL = re.compile(r"https?://[^\s/@]+(/\S*)?")


def fill_placeholders(text: str, node: str, address: str, epoch: int) -> str:
    """Return `text` with {node}, {address} and {epoch} replaced."""
    return text.replace("{node}", node).replace("{address}", address).replace("{epoch}", str(epoch))


def validate_remote_fences(configuration: Configuration) -> Iterator[Problem]:
    """Yield the errors in the `remote_fence` sections of all groups."""
    for name, group in configuration.groups.items():
        if group.remote_fence is not None:
            yield from _fence_problems(("groups", name, "remote_fence"), group, group.remote_fence)


def _fence_problems(path: Path, group: Group, fence: RemoteFence) -> Iterator[Problem]:
    methods = [method for method in ("docker", "exec", "http") if getattr(fence, method) is not None]
    if len(methods) != 1:
        yield Problem(path, f"expected exactly one of docker, exec and http; found {len(methods) or 'none'}")
    if fence.docker is not None:
        yield from _docker_problems((*path, "docker"), group, fence.docker.engine, fence.docker.containers)
    if fence.exec is not None:
        yield from _exec_problems((*path, "exec"), fence.exec)
    if fence.http is not None:
        yield from _http_problems((*path, "http"), fence.http.url, fence.http.body)


def _docker_problems(path: Path, group: Group, engine: str, containers: dict[str, str]) -> Iterator[Problem]:
    yield from _placeholder_problems((*path, "engine"), engine)
    try:
        docker_address(fill_placeholders(engine, "n", "192.0.2.1", 1))
    except ValueError as error:
        yield Problem((*path, "engine"), f"{error}; HOST may be {{address}}")
    for node in containers:
        if node not in group.members:
            yield Problem((*path, "containers", node), f"{node} is not a member of this group{did_you_mean(node, group.members)}")
    missing = [member for member in group.members if member not in containers]
    if missing:
        yield Problem((*path, "containers"), f"no container is set for {', '.join(missing)}")


def _exec_problems(path: Path, command: tuple[str, ...]) -> Iterator[Problem]:
    if not command:
        yield Problem(path, "the command is empty; expected [/path/to/program, argument]")
    elif not command[0].startswith("/"):
        yield Problem((*path, 0), "expected an absolute path to the program")
    for index, argument in enumerate(command):
        yield from _placeholder_problems((*path, index), argument)


def _http_problems(path: Path, url: str, body: str) -> Iterator[Problem]:
    if _URL.fullmatch(fill_placeholders(url, "n", "192.0.2.1", 1)) is None:
        yield Problem((*path, "url"), "expected an HTTP or HTTPS URL without credentials; put credentials in headers_file")
    yield from _placeholder_problems((*path, "url"), url)
    yield from _placeholder_problems((*path, "body"), body)


def _placeholder_problems(path: Path, text: str) -> Iterator[Problem]:
    for placeholder in _BRACED.findall(text):
        if placeholder not in PLACEHOLDERS:
            yield Problem(path, f"unknown placeholder {placeholder}; expected one of {', '.join(PLACEHOLDERS)}")
