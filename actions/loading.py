"""Find client routing types by name and import each only on demand, so that unused ones cost nothing.

A type is a class that declares its `kind`, in a module of `proxies/` (keys of `follows_leader`), `dns/` (providers of `dns`) or
`weights/` (keys of a traffic split).
"""

from __future__ import annotations

import functools
import importlib
import re
from collections.abc import Mapping
from enum import StrEnum
from pathlib import Path
from typing import Any

_NAMES_ITSELF = re.compile(r'^    kind: ClassVar\[str\] = "(\w+)"$', re.MULTILINE)


class Folder(StrEnum):
    """The packages that contain the types."""

    PROXIES = "proxies"
    DNS = "dns"
    WEIGHTS = "weights"


@functools.cache
def known_kinds(folder: Folder) -> Mapping[str, str]:
    """Return the module name of each kind in a package, sorted by kind. No module is imported."""
    files = sorted((Path(__file__).parent / folder).glob("*.py"))
    found = {kind: f"actions.{folder}.{path.stem}" for path in files for kind in _NAMES_ITSELF.findall(path.read_text(encoding="utf-8"))}
    return dict(sorted(found.items()))


def load_kind(folder: Folder, kind: str) -> type[Any]:
    """Return the class of a known kind, a `LeaderEndpoint` or a `WeightedProxy`. Only its module is imported."""
    for value in vars(importlib.import_module(known_kinds(folder)[kind])).values():
        if isinstance(value, type) and vars(value).get("kind") == kind:
            return value
    raise LookupError(f"{known_kinds(folder)[kind]} defines no client routing type {kind}")
