"""Separates an installation from others: by its key prefix, and by certificates if `init` sets up the coordinator's servers.

Neither changes for an installation that exists, because an agent with another prefix or CA would no longer find the others.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from agent.configuration.loader import read_text
from agent.configuration.parsing.document import Tree
from agent.setup import credentials, etcd_server
from agent.setup.defaults import CONSUL_URL
from agent.setup.draft import Draft, as_list, subsections
from agent.setup.import_result import Keys, Remark, Value
from agent.setup.own_files import is_generated
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.security.secrets import read_secret
from agent.toolkit.text import abridged

KINDS = ("consul", "etcd")
PREFIX_FILE = "coordinator.prefix"
"""Keeps the prefix for a second `init` that finds no quorate.yaml."""
DEFAULT_URLS = {"consul": CONSUL_URL, "etcd": etcd_server.LOCAL_URL}
TLS_KEYS = ("ca", "ca_file", "cert", "key", "tls_server_name", "verify")
STAYS_OPEN = "they stay open, so that no agent is locked out. To close them, see docs/maintenance.md#close-an-open-coordinator"


def require_same_installation(draft: Draft, file: Path, previous: Mapping[str, Tree]) -> None:
    """Raise UsageError if the earlier file has none of these hosts, as on a copy of a host. The new ones would get its secrets."""
    earlier = _addresses(previous)
    if _connections(previous) and len(earlier) > 1 and earlier.isdisjoint(_addresses(draft.keys)):
        raise UsageError(
            f"{file} belongs to an installation on other hosts ({abridged(sorted(earlier), 3)}), whose secrets these hosts would share."
            f" For a new installation, move all files out of {file.parent} first. To continue that one, remove only {file.name}"
        )


def _addresses(keys: Mapping[str, object]) -> set[str]:
    section = keys.get("nodes")
    nodes = section.values() if isinstance(section, dict) else ()
    return {str(node["address"]) for node in nodes if isinstance(node, dict) and "address" in node}


def add_prefix(draft: Draft, directory: Path, previous: Mapping[str, Tree]) -> None:
    """Give a new installation a prefix of its own. It lies below the default one, so privileges that were granted for that still apply."""
    for connection in _connections(draft.keys).values():
        if "prefix" in connection:
            return
        if earlier := _connections(previous):
            connection |= {key: value for keys in earlier.values() for key, value in keys.items() if key == "prefix"}
        elif (directory / PREFIX_FILE).exists():
            connection["prefix"] = read_secret(directory / PREFIX_FILE, trim=True)
        elif previous or not (directory / "peer.key").exists():
            connection["prefix"] = draft.secrets[PREFIX_FILE] = f"quorate/{SystemClock().nonce()}"


def add_certificates(draft: Draft, directory: Path, previous: Mapping[str, Tree], server_files: Iterable[Path] | None) -> bool:
    """Connect with the installation's certificate if the servers require it, and return whether they do. Raises QuorateError.

    `server_files` are those that an earlier run may have written, or None if this run writes no configuration for servers.
    """
    for kind, connection in _connections(draft.keys).items():
        earlier = _connections(previous).get(kind, {})
        if server_files is None:
            if _has_client_certificate(earlier):
                _keep_connection(kind, connection, earlier)
            return False
        if not _has_client_certificate(earlier) and any(map(_is_open, (*server_files, credentials.INSTALLED_SETTINGS[kind]))):
            draft.remarks.append((kind, Remark("the servers of an earlier run", STAYS_OPEN, is_warning=True)))
            return False
        if not _has_client_certificate(connection) and (own := [key for key in TLS_KEYS if key in connection]):
            advice = f"remove that key, or leave out --{kind}-config and configure the servers yourself"
            raise UsageError(f"--{kind}-config makes its own CA, but the answers or imports set coordination.{kind}.{own[0]}; {advice}")
        draft.secrets |= credentials.complete_credentials(directory, has_gossip=kind == "consul")
        if "sites" not in connection:
            connection.setdefault("url", DEFAULT_URLS[kind])
        for keys in (connection, *subsections(connection.copy(), "sites").values()):
            if isinstance(keys, dict) and "url" in keys:
                keys["url"] = _with_tls(keys["url"])
        connection.update(credentials.client_keys(kind, directory))
        return True
    return False


def _keep_connection(kind: str, connection: Keys, earlier: Keys) -> None:
    """Keep the certificate of the earlier file, unless this run names other servers or other TLS keys."""
    url = connection.get("url", DEFAULT_URLS[kind])
    url = earlier.get("url", url) if url == DEFAULT_URLS[kind] else _with_tls(url)
    if connection.keys().isdisjoint(TLS_KEYS) and any(entry in as_list(earlier, "url") for entry in as_list({"url": url}, "url")):
        connection |= {"url": url, **{key: earlier[key] for key in TLS_KEYS if key in earlier}}


def _connections(keys: Mapping[str, object]) -> dict[str, Keys]:
    section = keys.get("coordination")
    found = section.items() if isinstance(section, dict) else ()
    return {kind: connection if isinstance(connection, dict) else {} for kind, connection in found if kind in KINDS}


def _has_client_certificate(connection: Keys) -> bool:
    return Path(str(connection.get("cert", ""))).name == credentials.CLIENT


def _is_open(server_file: Path) -> bool:
    is_ours = os.access(server_file, os.R_OK) and is_generated(server_file)
    return is_ours and credentials.SERVER not in read_text(server_file, errors="replace")


def _with_tls(url: Value) -> Value:
    """Return the URL, or the list, at which the same servers listen once they require TLS."""
    if isinstance(url, list):
        return [*map(_with_tls, url)]
    return re.sub(r":8500/?$", ":8501", f"https://{str(url).rpartition('://')[2]}")
