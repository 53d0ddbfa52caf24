"""API tokens: the tokens file, its roles, and token lookup. Tokens are kept as hashes and never shown.

    tokens:
      - {name: grafana, roles: [read], sha256: 9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08}
      - {name: anna,    roles: [operator], token: "a long random text"}
      - {name: alertmanager, roles: [alerts], token: "another long random text"}

`printf %s "$TOKEN" | sha256sum` makes the hash. An operator may do everything.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import Annotated

from pydantic import AfterValidator, BaseModel, ConfigDict, Field

from agent.configuration.parsing.document import Problem, UnreadableDocument, dotted_path, read_document
from agent.configuration.parsing.validation import Section, validate
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.reloading_files import ReloadingFile
from agent.toolkit.security.masking import remember
from agent.toolkit.security.secrets import read_private_file

MAX_FILE_BYTES = 1 << 20
MIN_TOKEN_LENGTH = 16
_HASH = re.compile(r"[0-9a-f]{64}", re.ASCII)


class Role(StrEnum):
    """The permission that a token grants."""

    READ = "read"
    OPERATOR = "operator"
    ALERTS = "alerts"
    """Allows sending alerts, and nothing else."""


def _validate_name(name: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,62}", name):
        raise ValueError("expected up to 63 unaccented letters, digits and the characters ._@-, beginning with a letter or digit")
    return name


class _Entry(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)

    name: Annotated[str, AfterValidator(_validate_name)]
    roles: tuple[Role, ...] = Field(min_length=1)
    sha256: str | None = None
    token: str | None = None


class _File(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)

    tokens: tuple[_Entry, ...]


@dataclass(frozen=True, slots=True)
class Bearer:
    """The name and roles of a token's owner."""

    name: str
    roles: frozenset[Role]

    def has_role(self, role: Role) -> bool:
        return role in self.roles or Role.OPERATOR in self.roles


@dataclass(frozen=True, slots=True, repr=False)
class Tokens:
    """All tokens of the file, as (hash, bearer)."""

    entries: tuple[tuple[bytes, Bearer], ...]

    @property
    def digests(self) -> tuple[bytes, ...]:
        return tuple(digest for digest, _ in self.entries)

    def bearer_with(self, token_hash: bytes) -> Bearer | None:
        """Return the owner of the token with this hash, or None. It takes as long for a wrong token as for a right one."""
        match: Bearer | None = None
        for digest, bearer in self.entries:
            if hmac.compare_digest(digest, token_hash):
                match = bearer
        return match


_UNUSABLE = Tokens(())


class TokenFile:
    """The tokens of a file that may change. There are none while it is unusable."""

    def __init__(self, path: Path) -> None:
        self._file = ReloadingFile((path,), partial(load_tokens, path), _UNUSABLE, grants_access=True)
        self._file.get()

    async def catch_up(self) -> None:
        await self._file.catch_up()

    @property
    def current(self) -> Tokens:
        return self._file.get()

    @property
    def is_usable(self) -> bool:
        return self.current is not _UNUSABLE


def load_tokens(path: Path) -> Tokens:
    """Load the tokens file. Raise ConfigurationError with one line for each mistake, which never quotes a token."""
    text = read_private_file(path, MAX_FILE_BYTES, "expected a tokens file")
    try:
        document = read_document(text, {})
    except UnreadableDocument as error:
        raise ConfigurationError((f"{path}:{error.line}: {error.sentence}",)) from None
    validated = validate(_File, document.values, Section(document.locations))
    problems = (*document.problems, *validated.problems)
    if validated.model is not None and not problems:
        problems = tuple(_problems(validated.model.tokens))
    if problems or validated.model is None:
        lines = tuple(
            f"{path}:{problem.line or document.line(problem.path)}: {dotted_path(problem.path)}: {problem.sentence}" for problem in problems
        )
        raise ConfigurationError(lines or (f"{path} contains no tokens",))
    remember(path, (entry.token for entry in validated.model.tokens if entry.token is not None))
    return Tokens(tuple((_digest(entry), Bearer(entry.name, frozenset(entry.roles))) for entry in validated.model.tokens))


def _problems(entries: tuple[_Entry, ...]) -> list[Problem]:
    """Return the problems that the schema cannot detect. No message quotes a secret, because a token may have been entered as the hash."""
    problems: list[Problem] = []
    names: set[str] = set()
    for index, entry in enumerate(entries):
        path = ("tokens", index)
        if (entry.sha256 is None) == (entry.token is None):
            problems.append(Problem(path, "expected exactly one of sha256 and token"))
        if entry.sha256 is not None and _HASH.fullmatch(entry.sha256) is None:
            problems.append(Problem((*path, "sha256"), "expected 64 hexadecimal digits in lower case"))
        if entry.token is not None and len(entry.token) < MIN_TOKEN_LENGTH:
            problems.append(Problem((*path, "token"), f"expected at least {MIN_TOKEN_LENGTH} characters"))
        if entry.name in names:
            problems.append(Problem((*path, "name"), f"duplicate name {entry.name}"))
        names.add(entry.name)
    return problems


def _digest(entry: _Entry) -> bytes:
    if entry.sha256 is not None:
        return bytes.fromhex(entry.sha256)
    assert entry.token is not None
    return hashlib.sha256(entry.token.encode("utf-8")).digest()
