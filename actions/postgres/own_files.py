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
_LOG_SETTING = "log_directory"
_DEFAULT_LOG_DIRECTORY = "log"
_CLUSTER_DIRECTORY = re.compile(r"base|global|pg_(?!logs?$).*")
_SETTING_LINE = re.compile(r"^\s*([A-Za-z_]+)\b\s*=?\s*(?:'((?:[^'\\]|''|\\.)*)'|([^\s'#=]+))")


def own_files(data_dir: Path, config_file: Path | None = None) -> tuple[str, ...]:
    """Return the relative paths of the member's own files, sorted. The default names are included whether or not they exist."""
    root = data_dir.resolve()
    paths = dict.fromkeys(DEFAULT_FILES)
    for name, path in _references(root, config_file):
        if name != _LOG_SETTING:
            link_and_target = (path.parent.resolve() / path.name, path.resolve())
            paths |= dict.fromkeys(str(place.relative_to(root)) for place in link_and_target if place.is_relative_to(root))
    return tuple(sorted(paths))


def log_directories(data_dir: Path, config_file: Path | None = None) -> tuple[str, ...]:
    """Return the relative paths of the server's log directories, except any that also holds data or configuration."""
    root = data_dir.resolve()
    paths = {root / _DEFAULT_LOG_DIRECTORY, *(path.resolve() for name, path in _references(root, config_file) if name == _LOG_SETTING)}
    inside = (path.relative_to(root) for path in paths if root in path.parents)
    own_parents = {parent for name in own_files(data_dir, config_file) for parent in Path(name).parents}
    return tuple(sorted(str(path) for path in inside if not _CLUSTER_DIRECTORY.fullmatch(path.parts[0]) and path not in own_parents))


def _references(root: Path, config_file: Path | None) -> Iterator[tuple[str, Path]]:
    """Yield each setting that refers to a path, in the configuration and all that it includes."""
    pending = [config_file or root / MAIN_CONFIG, root / AUTO_CONF]
    visited: set[Path] = set()
    while pending and len(visited) < MAX_FILES:
        file = pending.pop()
        if file in visited:
            continue
        visited.add(file)
        for name, path in _referenced_files(file, root):
            yield name, path
            if name in _INCLUDES:
                pending.append(path.resolve())


def _referenced_files(file: Path, root: Path) -> Iterator[tuple[str, Path]]:
    """Yield each setting in a configuration file that refers to a file, with that file's path.

    An include is relative to the configuration file, and any other path to the data directory.
    """
    try:
        lines = read_bytes(file).decode("utf-8", "surrogateescape").splitlines()
    except OSError, ActionError:
        return
    for line in lines:
        match = _SETTING_LINE.match(line)
        name = match[1].lower() if match else ""
        if match is None or name not in {*_FILE_SETTINGS, *_INCLUDES, _LOG_SETTING} or not (match[2] or match[3]):
            continue
        value = re.sub(r"''|\\(.)", lambda escape: escape[1] or "'", match[2] or match[3])
        path = (file.parent if name in _INCLUDES else root) / value
        if name == "include_dir":
            yield from ((name, included) for included in sorted(path.glob("*.conf")) if not included.name.startswith("."))
        else:
            yield name, path
