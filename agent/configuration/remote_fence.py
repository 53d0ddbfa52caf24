"""Validation and placeholders of a group's `remote_fence`, which fences an old primary from another host. Pure.

{node}, {address} and {epoch} are replaced by the fenced node, its address in `nodes`, and the epoch in which it was the leader. Any other
placeholder is an error, because a typo would otherwise be noticed only during a failover.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from agent.configuration.address import docker_address
from agent.configuration.document import Path, Problem
from agent.configuration.model import Configuration, Group, RemoteFence
from agent.configuration.wording import nearest

PLACEHOLDERS = ("{node}", "{address}", "{epoch}")
_BRACED = re.compile(r"\{[A-Za-z_]+\}")
_URL = re.compile(r"https?://[^\s/@]+(/\S*)?")


def filled(text: str, node: str, address: str, epoch: int) -> str:
    """Return `text` with {node}, {address} and {epoch} replaced."""
    return text.replace("{node}", node).replace("{address}", address).replace("{epoch}", str(epoch))


def judge_remote_fences(configuration: Configuration) -> Iterator[Problem]:
    """Yield the errors in the `remote_fence` sections of all groups."""
    for name, group in configuration.groups.items():
        if group.remote_fence is not None:
            yield from _judge(("groups", name, "remote_fence"), group, group.remote_fence)


def _judge(at: Path, group: Group, fence: RemoteFence) -> Iterator[Problem]:
    given = [way for way in ("docker", "exec", "http") if getattr(fence, way) is not None]
    if len(given) != 1:
        yield Problem(at, f"expected exactly one of docker, exec and http; found {len(given) or 'none'}")
    if fence.docker is not None:
        yield from _docker((*at, "docker"), group, fence.docker.engine, fence.docker.containers)
    if fence.exec is not None:
        yield from _exec((*at, "exec"), fence.exec)
    if fence.http is not None:
        yield from _http((*at, "http"), fence.http.url, fence.http.body)


def _docker(at: Path, group: Group, engine: str, containers: dict[str, str]) -> Iterator[Problem]:
    yield from _placeholders((*at, "engine"), engine)
    try:
        docker_address(filled(engine, "n", "192.0.2.1", 1))
    except ValueError as error:
        yield Problem((*at, "engine"), f"{error}; HOST may be {{address}}")
    for node in containers:
        if node not in group.members:
            yield Problem((*at, "containers", node), f"{node} is not a member of this group{nearest(node, group.members)}")
    missing = [member for member in group.members if member not in containers]
    if missing:
        yield Problem((*at, "containers"), f"no container is set for {', '.join(missing)}")


def _exec(at: Path, command: tuple[str, ...]) -> Iterator[Problem]:
    if not command:
        yield Problem(at, "the command is empty; expected [/path/to/program, argument]")
    elif not command[0].startswith("/"):
        yield Problem((*at, 0), "expected an absolute path to the program")
    for place, word in enumerate(command):
        yield from _placeholders((*at, place), word)


def _http(at: Path, url: str, body: str) -> Iterator[Problem]:
    if _URL.fullmatch(filled(url, "n", "192.0.2.1", 1)) is None:
        yield Problem((*at, "url"), "expected an HTTP or HTTPS URL without credentials; put credentials in headers_file")
    yield from _placeholders((*at, "url"), url)
    yield from _placeholders((*at, "body"), body)


def _placeholders(at: Path, text: str) -> Iterator[Problem]:
    for word in _BRACED.findall(text):
        if word not in PLACEHOLDERS:
            yield Problem(at, f"unknown placeholder {word}; expected one of {', '.join(PLACEHOLDERS)}")
