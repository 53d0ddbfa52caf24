"""Merges Compose files by Compose's rules, as far as the choice of checks depends on them. It is used if Compose is not installed. Pure."""

from __future__ import annotations

from agent.configuration.parsing.document import Tree

_REPLACED = frozenset({"command", "entrypoint", "test"})
_MAPPINGS = frozenset({"environment", "labels", "networks", "depends_on"})
"""Keys whose value can be written as a mapping or as a list."""


def merge(base: Tree, override: Tree, key: str = "") -> Tree:
    """Return `base` with the values of `override`: mappings are merged, lists are joined, and everything else is replaced."""
    if key in _MAPPINGS:
        base = _as_mapping(base)
        override = _as_mapping(override)
    if isinstance(base, dict) and isinstance(override, dict):
        return base | {name: merge(base[name], value, name) if name in base else value for name, value in override.items()}
    if key == "env_file":
        return [file for value in (base, override) for file in (value if isinstance(value, list) else [value]) if file]
    if isinstance(base, list) and isinstance(override, list) and key not in _REPLACED:
        return base + override
    return base if override is None else override


def _as_mapping(value: Tree) -> Tree:
    if not isinstance(value, list):
        return value
    entries = (str(entry).partition("=") for entry in value)
    return {name: text if separator else None for name, separator, text in entries}
