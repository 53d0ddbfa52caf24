"""Reads an instance's credentials, and masks the secrets in a configuration tree."""

from __future__ import annotations

import re

from pydantic import SecretStr

from agent.configuration.document import Tree
from agent.configuration.instances import Login
from agent.configuration.section import MASKED_SECRET
from agent.toolkit.secrets import current_secret, is_secret_key

_IN_DSN = re.compile(r"(?i)(password\s*=\s*)('(?:[^'\\]|\\.)*'|[^\s&]+)")
_IN_URL = re.compile(r"(://[^/\s:@]*:)[^/\s@]*(@)")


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


def masked(tree: Tree, key: str = "") -> Tree:
    """Return the tree with `********` in place of each secret: values of secret keys, and passwords in connection strings and URLs."""
    if isinstance(tree, dict):
        return {name: masked(value, name) for name, value in tree.items()}
    if isinstance(tree, list):
        return [masked(value, key) for value in tree]
    if isinstance(tree, str):
        if (is_secret_key(key) and not key.lower().endswith("dsn")) or tree == str(SecretStr("any")):
            return MASKED_SECRET
        return _IN_URL.sub(rf"\g<1>{MASKED_SECRET}\g<2>", _IN_DSN.sub(rf"\g<1>{MASKED_SECRET}", tree))
    return MASKED_SECRET if is_secret_key(key) and tree is not None else tree
