"""Which group may write to a stanza, in each repository.

The owner's leader regularly archives a small file that names its members. pgBackRest stores it like a timeline history file, and ignores
it otherwise. The file also shows that the group is alive while its database is idle. A stanza without one belongs to the next claimant.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from actions.base import ActionError
from actions.ownership import set_path_owner
from actions.postgres.pgbackrest import Repository, Stanza
from actions.temporary_directory import temporary_directory
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

OWNER_FILE = "quorate.owner"
RENEW_INTERVAL_S = 45.0
OWNER_TIMEOUT_S = 90.0
"""A group that has written nothing for this long is considered lost. Agents of 0.6.0 wait no longer, so it cannot be raised."""


@dataclass(frozen=True, slots=True)
class Claim:
    """The content of the file. Each member is NAME@ADDRESS:PORT."""

    group: str
    members: tuple[str, ...]
    wall_s: float

    def is_same_group(self, other: Claim) -> bool:
        """Return whether the claims share a member. A group keeps its identity when its members are replaced or its coordinator is lost."""
        return not set(self.members).isdisjoint(other.members)

    @property
    def text(self) -> str:
        return clean(f"the group {self.group} of {', '.join(self.members)}", 200)


async def read_claim(stanza: Stanza, repository: Repository) -> Claim | None:
    """Return a repository's claim, or None. An invalid file counts as none, so that its owner replaces it.

    Only the last line is parsed, because pgBackRest may print warnings before it.
    """
    content = await stanza.archived_text(repository, OWNER_FILE)
    try:
        return loads(Claim, content.splitlines()[-1].encode()) if content else None
    except CodecError:
        return None


async def other_owner(stanza: Stanza, repository: Repository, local_claim: Claim) -> Claim | None:
    claim = await read_claim(stanza, repository)
    return None if claim is None or claim.is_same_group(local_claim) else claim


async def write_claim(stanza: Stanza, number: int, claim: Claim) -> None:
    """Archive the claim in one repository. The member's data directory must hold the stanza's cluster. Raises ActionError."""
    await _archive(stanza, number, OWNER_FILE, dumps(claim))


async def verify_write_access(stanza: Stanza, number: int) -> None:
    """Archive a small file that nothing reads, and that replaces this member's previous one. Raises ActionError.

    Its name is neither that of WAL nor of a history file, so restores and the search for holes ignore it.
    """
    await _archive(stanza, number, f"quorate.{stanza.instance.node}.access", b"quorate tests with this file that a member can archive.\n")


async def _archive(stanza: Stanza, number: int, name: str, content: bytes) -> None:
    try:
        async with temporary_directory() as directory:
            file = directory / name
            await in_thread(_write, file, content, stanza.instance.owner_uid)
            await stanza.push(file, number)
    except OSError as error:
        raise ActionError(f"cannot create a temporary file: {error}") from error


def _write(file: Path, content: bytes, owner_uid: int) -> None:
    file.write_bytes(content)
    if os.geteuid() == 0:
        for path in (file, file.parent):
            set_path_owner(path, owner_uid)


async def last_write_wall_s(stanza: Stanza, repository: Repository) -> float:
    """Return when any server last archived WAL or a claim. A stanza may have no claim."""
    archived = await stanza.archived(repository)
    claim = await read_claim(stanza, repository)
    return max((*archived.values(), 0.0 if claim is None else claim.wall_s))
