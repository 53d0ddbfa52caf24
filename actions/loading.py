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

_KIND_DECLARATION = re.compile(r'^    kind: ClassVar\[str\] = "(\w+)"$', re.MULTILINE)


class Package(StrEnum):
    """The packages that contain the types."""

    PROXIES = "proxies"
    DNS = "dns"
    WEIGHTS = "weights"


@functools.cache
def known_kinds(package: Package) -> Mapping[str, str]:
    """Return the module name of each kind in a package, sorted by kind. No module is imported."""
    files = sorted((Path(__file__).parent / package).glob("*.py"))
    modules = {kind: f"actions.{package}.{path.stem}" for path in files for kind in _KIND_DECLARATION.findall(path.read_text())}
    return dict(sorted(modules.items()))


def load_kind(package: Package, kind: str) -> type[Any]:
    """Return the class of a known kind, a `LeaderEndpoint` or a `WeightedProxy`. Only its module is imported."""
    for value in vars(importlib.import_module(known_kinds(package)[kind])).values():
        if isinstance(value, type) and vars(value).get("kind") == kind:
            return value
    raise LookupError(f"{known_kinds(package)[kind]} defines no client routing type {kind}")
