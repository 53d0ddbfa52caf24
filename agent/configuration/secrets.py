"""Reads an instance's credentials, and finds the secrets in a configuration."""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterator, Mapping, Sequence

from pydantic import BaseModel, SecretStr

from agent.configuration.model import CheckEntry
from agent.configuration.parsing.document import Document, Tree, dotted_path
from agent.configuration.sections.instances import Login
from agent.toolkit.security import masking
from agent.toolkit.security.masking import MASK, is_secret_key, mask
from agent.toolkit.security.secrets import current_secret

_NAME_KEYS = frozenset({"user", "database", "host", "master"})
_NAME_IN_DSN = re.compile(r"\b(?:user|dbname|host)=([\w.-]+)")


def read_login(login: Login) -> tuple[str, str | None]:
    """Return the current user name and password, which is None if the login has none.

    Call this for each connection; it only checks whether the password file has changed. If the file becomes unusable, the previous password
    is returned. Raises ConfigurationError if the file has never held a password.
    """
    if login.password is not None:
        return login.user, login.password.get_secret_value()
    if login.password_file is None:
        return login.user, None
    return login.user, current_secret(login.password_file)


def remember_secrets(source: Hashable, section: object) -> None:
    """Have the secrets of a configuration, or of a part of it, masked in all messages of this process."""
    masking.remember(source, secrets_in(section), _names_in(section))


def secrets_in(section: object) -> Iterator[str]:
    """Yield the secrets that are written in a model, or in a tree of plain values."""
    for key, value in entries_in(section):
        if isinstance(value, Mapping) and key == "headers":
            yield from masking.secrets_in_headers({str(name): _revealed(item) for name, item in value.items()})
        elif isinstance(value, Mapping) and key == "env":
            yield from masking.secrets_in_variables({str(name): _revealed(item) for name, item in value.items()})
        elif isinstance(value, SecretStr) and key in ("url", "proxy"):
            yield from masking.secrets_in_url(_revealed(value))
        elif isinstance(value, SecretStr) or _is_secret(key, value):
            yield _revealed(value)
        elif isinstance(value, str):
            yield from masking.secrets_in_text(value)


def value_warnings(document: Document) -> Iterator[str]:
    """Yield a warning for each secret that contains `$$`, which the loader reads as a single dollar sign."""
    for path, location in document.locations.items():
        if "$$" in (location.raw_text or "") and any(isinstance(step, str) and is_secret_key(step) for step in path):
            yield (
                f"line {location.line}: {dotted_path(path)}: `$$` is read as one dollar sign. Write `$$$$` for two, "
                "or put the secret in a file"
            )


def masked(tree: Tree, key: str = "") -> Tree:
    """Return the tree with MASK in place of each secret. Its keys are not changed."""
    if isinstance(tree, dict):
        return {name: masked(value, name) for name, value in tree.items()}
    if isinstance(tree, list):
        return [masked(value, item_key) for item_key, value in _keyed_items(tree, key)]
    if _is_secret(key, tree) or tree == str(SecretStr("any")):
        return MASK
    return mask(tree) if isinstance(tree, str) else tree


def _is_secret(key: str, value: object) -> bool:
    return isinstance(value, str | int) and not isinstance(value, bool) and is_secret_key(key) and not key.lower().endswith("dsn")


def _revealed(value: object) -> str:
    return value.get_secret_value() if isinstance(value, SecretStr) else str(value)


def _names_in(section: object) -> Iterator[str]:
    for _, value in entries_in(section):
        if isinstance(value, dict):
            yield from map(str, value)
    yield from public_names_in(section)


def public_names_in(section: object) -> Iterator[str]:
    """Yield the names of users, hosts and databases, which messages show."""
    for key, value in entries_in(section):
        if isinstance(value, str):
            yield from (value,) if key in _NAME_KEYS else _NAME_IN_DSN.findall(value)


def entries_in(value: object, key: str = "") -> Iterator[tuple[str, object]]:
    """Yield the value and everything within it, each with its key. Headers are yielded only as a whole."""
    yield key, value
    children: list[tuple[str, object]] = []
    if isinstance(value, BaseModel):
        children = [*value, ("", value.options if isinstance(value, CheckEntry) else None)]
    elif isinstance(value, Mapping) and key != "headers":
        children = [(str(name), item) for name, item in value.items()]
    elif isinstance(value, list | tuple):
        children = [*_keyed_items(value, key)]
    for name, child in children:
        if child is not None:
            yield from entries_in(child, name)


def _keyed_items[T](items: Sequence[T], key: str) -> Iterator[tuple[str, T]]:
    """Yield each item with the key of its list. The key of a command's argument is the option before it, such as `--password`."""
    previous: object = None
    for item in items:
        is_argument = isinstance(previous, str) and re.fullmatch(r"--[\w-]+", previous) is not None
        yield str(previous) if is_argument else key, item
        previous = item
