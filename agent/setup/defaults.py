"""Adds the defaults that the sources do not provide: a coordinator, secrets and roles."""

from __future__ import annotations

import os
from itertools import count
from pathlib import Path

from agent.setup.draft import Draft
from agent.setup.import_result import SECRETS_DIR, Keys, Remark
from agent.toolkit.clock import SystemClock
from agent.toolkit.hosts import with_port
from agent.toolkit.security.secrets import read_secret

SOCKET_DIRS = ("/run/postgresql", "/tmp")  # noqa: S108 - where Debian's and Postgres' own builds have their socket
LOGINS = {"monitor": "quorate", "replication": "replicator", "rewind": "quorate_rewind"}
"""The Postgres roles that quorate needs, with their default names."""
API_PORT = 8480
NONCE_BYTES = 8
CONSUL_URL = "http://127.0.0.1:8500"


def add_defaults(draft: Draft, secrets_dir: Path) -> None:
    """Add the defaults. Existing settings are kept, and so are secrets that an earlier run left in `secrets_dir`."""
    engines = {str(group["engine"]) for group in draft.groups().values()}
    is_sentinel_only = engines == {"sentinel"}  # quorate holds no elections then, and stores only history
    coordination: Keys = (
        {"local": {"path": "/var/lib/quorate/_coordination/local.sqlite"}} if is_sentinel_only else {"consul": {"url": CONSUL_URL}}
    )
    draft.keys.setdefault("coordination", coordination)
    draft.keys.setdefault("api", {"tokens_file": f"{SECRETS_DIR}/tokens.yaml", "peer_key_file": f"{SECRETS_DIR}/peer.key"})
    add_secret(draft, secrets_dir, "peer.key", 32)
    token = add_secret(draft, secrets_dir, "operator.token", 16)
    draft.secrets.setdefault("tokens.yaml", f"tokens: [{{name: operator, roles: [operator], token: {token}}}]")
    _add_api_addresses(draft)
    for name, group in draft.groups().items():
        if group["engine"] == "postgres":
            _add_postgres(draft, name, group, secrets_dir)


def _add_api_addresses(draft: Draft) -> None:
    """Give each node without `api` an address. Nodes on the same host get consecutive ports."""
    used = {str(node.get("api")) for node in draft.nodes().values()}
    for node in draft.nodes().values():
        if "address" in node and "api" not in node:
            host = str(node["address"]).strip("[]")
            candidates = (with_port(host, port) for port in count(API_PORT))
            free = next(api for api in candidates if api not in used)
            node["api"] = free
            used.add(free)


def _add_postgres(draft: Draft, name: str, group: Keys, secrets_dir: Path) -> None:
    section = group.setdefault("postgres", {})
    assert isinstance(section, dict)
    members = group["members"]
    assert isinstance(members, dict)
    if not all(isinstance(member, dict) and "socket_dir" in member for member in members.values()):
        socket_dir = next((path for path in SOCKET_DIRS if os.path.isdir(path)), SOCKET_DIRS[0])  # noqa: PTH112
        section.setdefault("socket_dir", socket_dir)
    for key, user in LOGINS.items():
        login = section.setdefault(key, {})
        assert isinstance(login, dict)
        is_imported = "user" in login
        login.setdefault("user", user)
        if "password" not in login and "password_file" not in login:
            if is_imported and not (secrets_dir / f"{key}.password").exists():
                sentence = (
                    f"no source has its password, so a new one was generated; if it has one, write that to {secrets_dir}/{key}.password"
                )
                draft.remarks.append((name, Remark(f"role {login['user']}", sentence, is_warning=True)))
            add_secret(draft, secrets_dir, f"{key}.password", 16)
            login["password_file"] = f"{SECRETS_DIR}/{key}.password"
        elif login.get("password_file") == str(secrets_dir / f"{key}.password"):  # as in the examples, when they are used as answers
            add_secret(draft, secrets_dir, f"{key}.password", 16)


def add_secret(draft: Draft, secrets_dir: Path, name: str, length_bytes: int) -> str:
    """Make sure that the draft configuration has the named secret, and return it.

    A missing secret is read from its file in `secrets_dir` if that exists, and is otherwise generated as random hexadecimal digits.
    """
    if name not in draft.secrets:
        path = secrets_dir / name
        draft.secrets[name] = (
            read_secret(path) if path.exists() else "".join(SystemClock().nonce() for _ in range(length_bytes // NONCE_BYTES))
        )
    return draft.secrets[name]
