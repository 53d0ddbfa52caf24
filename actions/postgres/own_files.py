"""List the files in a data directory that belong to its member: those that its configuration refers to, whatever their names.

The search starts at postgresql.conf and postgresql.auto.conf, and follows includes of files and directories. Files outside the data
directory are never overwritten. This module only reads.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from actions.base import ActionError
from actions.postgres.files import AUTO_CONF, read_bytes

MAIN_CONFIG = "postgresql.conf"
DEFAULT_FILES = (MAIN_CONFIG, AUTO_CONF, "pg_hba.conf", "pg_ident.conf", "server.crt", "server.key", "root.crt", "root.crl")
"""The default file names."""
MAX_FILES = 1000
_FILE_SETTINGS = frozenset({"hba_file", "ident_file", "ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", "ssl_dh_params_file"})
_INCLUDES = frozenset({"include", "include_if_exists", "include_dir"})
_SETTING_LINE = re.compile(r"^\s*([A-Za-z_]+)\s*=?\s*'((?:[^'\\]|''|\\.)*)'")


def own_files(data_dir: Path, config_file: Path | None = None) -> tuple[str, ...]:
    """Return the relative paths of the member's own files, sorted. The default names are included whether or not they exist."""
    root = data_dir.resolve()
    paths = dict.fromkeys(DEFAULT_FILES)
    pending = [config_file or root / MAIN_CONFIG, root / AUTO_CONF]
    visited = set()
    while pending and len(paths) < MAX_FILES:
        file = pending.pop()
        if file in visited:
            continue
        visited.add(file)
        for name, path in _referenced_files(file, root):
            link_and_target = (path.parent.resolve() / path.name, path.resolve())
            paths |= dict.fromkeys(str(place.relative_to(root)) for place in link_and_target if place.is_relative_to(root))
            if name in _INCLUDES:
                pending.append(path.resolve())
    return tuple(sorted(paths))


def _referenced_files(file: Path, root: Path) -> Iterator[tuple[str, Path]]:
    """Yield each setting in a configuration file that refers to a file, with that file's path.

    An include is relative to the configuration file, and any other path to the data directory.
    """
    try:
        lines = read_bytes(file).decode("utf-8", "surrogateescape").splitlines()
    except (OSError, ActionError):
        return
    for line in lines:
        match = _SETTING_LINE.match(line)
        name = match[1].lower() if match else ""
        if match is None or name not in _FILE_SETTINGS | _INCLUDES or not match[2]:
            continue
        value = re.sub(r"''|\\(.)", lambda escape: escape[1] or "'", match[2])
        path = (file.parent if name in _INCLUDES else root) / value
        if name == "include_dir":
            yield from ((name, included) for included in sorted(path.glob("*.conf")) if not included.name.startswith("."))
        else:
            yield name, path
