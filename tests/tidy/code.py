"""Reads the repository's files and parses its Python modules, for the code style checks. It executes none of them."""

import ast
import fnmatch
import functools
import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PRODUCT = ("agent", "checks", "actions")
"""The packages that users install."""


@dataclass(frozen=True)
class Module:
    """One Python file: its path relative to the repository, its text and its tree."""

    path: str
    text: str

    @functools.cached_property
    def tree(self) -> ast.Module:
        return ast.parse(self.text, self.path)

    @functools.cached_property
    def nodes(self) -> tuple[ast.AST, ...]:
        """All nodes of the syntax tree, collected once for all rules."""
        return tuple(ast.walk(self.tree))

    @property
    def name(self) -> str:
        """The dotted name: `agent/decision/rules.py` is agent.decision.rules, `agent/web/__init__.py` is agent.web."""
        return self.path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")

    @property
    def is_package(self) -> bool:
        return self.path.endswith("__init__.py")

    def location(self, node: ast.AST) -> str:
        """Return `path:line` of a node, for messages."""
        return f"{self.path}:{getattr(node, 'lineno', 1)}"


@functools.cache
def ignored_patterns() -> tuple[str, ...]:
    """Return the patterns of .gitignore without their slashes, and `.git`."""
    lines = (ROOT / ".gitignore").read_text().splitlines()
    return (".git", *(line.strip().rstrip("/").lstrip("/") for line in lines if line.strip() and not line.startswith("#")))


def is_ignored(name: str) -> bool:
    """Return whether git ignores a file or directory of this name."""
    return any(fnmatch.fnmatch(name, pattern) for pattern in ignored_patterns())


@functools.cache
def files() -> tuple[str, ...]:
    """Return the relative path of every file that git does not ignore.

    It walks the tree instead of running git, which would refuse a checkout that another user owns.
    """
    paths = []
    for directory, directories, names in os.walk(ROOT):
        directories[:] = sorted(name for name in directories if not is_ignored(name))
        paths += [str((Path(directory) / name).relative_to(ROOT)) for name in sorted(names) if not is_ignored(name)]
    return tuple(paths)


@functools.cache
def modules(*directories: str) -> tuple[Module, ...]:
    """Return the non-empty Python modules below these directories."""
    paths = [path for path in files() if path.endswith(".py") and path.split("/")[0] in directories]
    return tuple(module for module in map(module_at, paths) if module.text.strip())


@functools.cache
def module_at(path: str) -> Module:
    """Return the module at `path`. It is read and parsed once for all rules."""
    return Module(path, text_of(path))


def module(path: str) -> Module:
    """Return the module at `path`. Raise AssertionError if it does not exist."""
    return Module(path, existing_text(path))


def existing_text(path: str) -> str:
    """Return a file's text. Raise AssertionError if it does not exist."""
    assert (ROOT / path).is_file(), f"{path} is missing"
    return text_of(path)


def text_of(path: str) -> str:
    """Return a file's text, or an empty string if it is not UTF-8 or has been deleted meanwhile."""
    try:
        return (ROOT / path).read_text()
    except UnicodeDecodeError, FileNotFoundError:
        return ""


Function = ast.FunctionDef | ast.AsyncFunctionDef


def functions(module: Module) -> Iterator[Function]:
    """Yield every function and method of a module."""
    for node in module.nodes:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            yield node


def line_count(function: Function) -> int:
    """Return the number of lines of a function, excluding its docstring."""
    assert function.end_lineno is not None
    lines = function.end_lineno - function.lineno + 1
    first = function.body[0]
    if ast.get_docstring(function, clean=False) is not None and first.end_lineno is not None:
        lines -= first.end_lineno - first.lineno + 1
    return lines


def imports(module: Module) -> Iterator[tuple[ast.AST, str]]:
    """Yield the absolute name of every imported module. `from a import b` yields a.b if that is a module of this project."""
    for node in module.nodes:
        if isinstance(node, ast.Import):
            yield from ((node, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = _absolute(module, node)
            names = {f"{base}.{alias.name}" for alias in node.names}
            yield from ((node, name if _is_project_module(name) else base) for name in sorted(names))


def _is_project_module(name: str) -> bool:
    path = ROOT / name.replace(".", "/")
    return path.with_suffix(".py").is_file() or (path / "__init__.py").is_file()


def _absolute(module: Module, node: ast.ImportFrom) -> str:
    if node.level == 0:
        return node.module or ""
    parts = module.name.split(".")
    parts = parts[: len(parts) - node.level + int(module.is_package)]
    return ".".join([*parts, *([node.module] if node.module else [])])


def called_name(call: ast.Call) -> str:
    """Return the dotted name that is called, such as `time.sleep` for `time.sleep(1)`, or an empty string if there is none."""
    return dotted(call.func)


def dotted(node: ast.AST) -> str:
    """Return a dotted name as text, or an empty string for any other expression."""
    if isinstance(node, ast.Name):
        return node.id
    if isinstance(node, ast.Attribute) and (base := dotted(node.value)):
        return f"{base}.{node.attr}"
    return ""


def import_origins(module: Module) -> dict[str, str]:
    """Map each imported name to its origin, such as {"sleep": "time.sleep"} after `from time import sleep`."""
    imported: dict[str, str] = {}
    for node in module.nodes:
        if isinstance(node, ast.Import):
            imported |= {
                alias.asname or alias.name.split(".")[0]: alias.name if alias.asname else alias.name.split(".")[0] for alias in node.names
            }
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            imported |= {alias.asname or alias.name: f"{node.module}.{alias.name}" for alias in node.names}
    return imported


def resolved_name(node: ast.AST, imported: dict[str, str]) -> str:
    """Return an expression's dotted name with import aliases resolved, or an empty string if it does not start with an import."""
    first, dot, rest = dotted(node).partition(".")
    return f"{imported[first]}{dot}{rest}" if first in imported else ""


def assert_no_problems(problems: Iterable[str]) -> None:
    """Fail the test if there are any problems, and list them one per line."""
    if messages := list(problems):
        pytest.fail("\n".join(messages), pytrace=False)
