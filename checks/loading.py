"""Find check types by name and import each only on demand, so that unused client libraries cost nothing.

A built-in type is a module of this directory, or the `check.py` of a subdirectory, that defines a Check of the same name. Plugins are found
through the entry point group `quorate.checks`.
"""

from __future__ import annotations

import difflib
import functools
import importlib
import re
from collections.abc import Mapping
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path

from checks.base import AnyCheck, Check
lazy from agent.toolkit.extras import install_command

ENTRY_POINTS = "quorate.checks"
_EXTRAS = {"dns": ("dnspython", "dns"), "h2": ("h2", "grpc")}
"""For each optional module, its package and the extra that installs it."""
_KIND_DECLARATION = re.compile(r'^    kind: ClassVar\[str\] = "(\w+)"$', re.MULTILINE)


class UnknownKind(LookupError):
    """The check type does not exist. The message suggests the closest known name."""


class KindUnavailable(LookupError):
    """The check type exists but cannot be imported here. The message names what is missing."""


@functools.cache
def plugins() -> Mapping[str, EntryPoint]:
    """Return the entry point of each plugin type. Finding them reads the metadata of every installed package."""
    return {point.name: point for point in reversed(list(entry_points(group=ENTRY_POINTS)))}


def known_kinds() -> tuple[str, ...]:
    """Return the sorted names of all check types, without importing any of them."""
    return tuple(sorted({*_builtin_kinds(), *plugins()}))


def is_plugin(kind: str) -> bool:
    """Return whether an entry point provides this type. This imports nothing."""
    return kind in plugins()


@functools.cache
def _builtin_kinds() -> Mapping[str, str]:
    """Return the module of each built-in check type."""
    directory = Path(__file__).parent
    files = {path: f"checks.{path.stem}" for path in directory.glob("*.py")} | {
        path: f"checks.{path.parent.name}.check" for path in directory.glob("*/check.py")
    }
    return {kind: module for path, module in files.items() for kind in _KIND_DECLARATION.findall(path.read_text())}


def load_kind(kind: str) -> type[AnyCheck]:
    """Import one check type and return its class. Raises UnknownKind or KindUnavailable."""
    if kind not in known_kinds():
        similar = difflib.get_close_matches(kind, known_kinds(), n=1)
        hint = f"; did you mean {similar[0]}?" if similar else ""
        raise UnknownKind(f"unknown check type {kind!r} (known types: {', '.join(known_kinds())}){hint}")
    return _load_plugin(plugins()[kind]) if is_plugin(kind) else _load_builtin(kind)


def _load_builtin(kind: str) -> type[AnyCheck]:
    try:
        module = importlib.import_module(_builtin_kinds()[kind])
    except ImportError as error:
        raise _unavailable(kind, error) from error
    for value in vars(module).values():
        if isinstance(value, type) and issubclass(value, Check) and value.__module__ == module.__name__:
            return value
    raise KindUnavailable(f"checks of type {kind!r} cannot be used: the module defines no Check class")


def _load_plugin(point: EntryPoint) -> type[AnyCheck]:
    try:
        value = point.load()
    except ImportError as error:
        raise _unavailable(point.name, error) from error
    except Exception as error:
        raise KindUnavailable(f"checks of type {point.name!r} cannot be used: the plugin {point.value} failed to load ({error})") from error
    if not (isinstance(value, type) and issubclass(value, Check)):
        raise KindUnavailable(f"checks of type {point.name!r} cannot be used: the plugin {point.value} is not a subclass of Check")
    return value


def _unavailable(kind: str, error: ImportError) -> KindUnavailable:
    module = (error.name or "").partition(".")[0]
    missing = f"the Python package {module} is not installed" if module else str(error).partition("\n")[0]
    if module in _EXTRAS:
        package, extra = _EXTRAS[module]
        missing = f"the Python package {package} is not installed. Run: {install_command(extra)}"
    return KindUnavailable(f"checks of type {kind!r} cannot be used: {missing}")
