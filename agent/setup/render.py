"""Renders quorate.yaml, with a comment on each line taken from the descriptions in the configuration model."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from functools import cache
from typing import Any

import yaml

from agent.configuration.schema import Schema, schema
from agent.setup.import_result import Keys, Value
from agent.setup.own_files import MARKER

HEADER = f"""\
{MARKER}; use it on every node. Reference: docs/configuration.md. To validate: `quorate config check --node NODE`
"""
KEY_ORDER = ("state_dir", "coordination", "api", "nodes", "defaults", "checks", "groups")
WIDTH = 140
COMMENT_COLUMN = 44
MAX_INLINE_KEYS = 4
"""A section with at most this many scalar values is written on one line."""
_schema = cache(schema)


def render_configuration(keys: Keys) -> str:
    """Return the text of quorate.yaml for these keys."""
    root_schema = _schema()
    rank = {name: number for number, name in enumerate(KEY_ORDER)}
    ordered = dict(sorted(keys.items(), key=lambda item: rank.get(item[0], len(rank))))
    return HEADER + "\n".join(_render_section(ordered, root_schema, root_schema, 0)) + "\n"


def _render_section(keys: Keys, subschema: Schema, root_schema: Schema, depth: int) -> Iterator[str]:
    indent = "  " * depth
    for key, value in keys.items():
        key_schema = _schema_of_key(subschema, key, value, root_schema)
        start = f"{indent}{_inline(key)}:"
        if isinstance(value, dict) and value and not _fits_inline(value, depth):
            yield from _with_comment(start, indent, key_schema)
            yield from _render_section(value, key_schema, root_schema, depth + 1)
        elif isinstance(value, list) and any(isinstance(item, dict) for item in value):
            yield from _with_comment(start, indent, key_schema)
            for item in value:
                yield f"{indent}  - {_inline(item)}"
        else:
            yield from _with_comment(f"{start} {_inline(value)}", indent, key_schema)


def _fits_inline(value: Keys, depth: int) -> bool:
    """Return whether a section is short enough for one line, as a node, a member or a login usually is."""
    return depth > 0 and len(value) <= MAX_INLINE_KEYS and not any(isinstance(item, (dict, list)) for item in value.values())


def _with_comment(line: str, indent: str, subschema: Schema) -> Iterator[str]:
    sentence = re.split(r"(?<=[^.])[.;] |\.$", " ".join(subschema.get("description", "").split()), maxsplit=1)[0]
    commented = f"{line:<{COMMENT_COLUMN}}  # {sentence}"
    if not sentence:
        yield line
    elif len(commented) <= WIDTH:
        yield commented
    else:
        yield f"{indent}# {sentence}"
        yield line


class _PlainDumper(yaml.SafeDumper):
    """Quotes only where YAML syntax requires it. quorate's parser never reads text such as 12:30 as a number."""

    yaml_implicit_resolvers = {}  # noqa: RUF012 - overrides the attribute of the base class


def _inline(value: Value) -> str:
    """Return the value as YAML on one line."""
    as_list = yaml.dump(
        [_stringify(value)], Dumper=_PlainDumper, default_flow_style=True, width=math.inf, allow_unicode=True, sort_keys=False
    )
    return as_list.strip()[1:-1]


def _stringify(value: Value) -> Value:
    if isinstance(value, dict):
        return {key: _stringify(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_stringify(item) for item in value]
    return str(value).lower() if isinstance(value, bool) else str(value)


def _schema_of_key(subschema: Schema, key: str, value: Value, root_schema: Schema) -> Schema:
    """Return the schema of `key` within `subschema`, or an empty one if the key is unknown."""
    for variant in _expand_schema(subschema, root_schema):
        if key in variant.get("properties", {}):
            return _branch_for_type(variant["properties"][key], value, root_schema)
        for value_schema in (variant.get("additionalProperties"), *variant.get("patternProperties", {}).values()):
            if isinstance(value_schema, dict):
                return _branch_for_type(value_schema, value, root_schema)
    return {}


def _branch_for_type(subschema: Schema, value: Value, root_schema: Schema) -> Schema:
    """Return the schema branch for a check's type. For any other value, return `subschema` itself."""
    for variant in _expand_schema(subschema, root_schema):
        for branch in variant.get("allOf", ()):
            kind = branch.get("if", {}).get("properties", {}).get("type", {}).get("const")
            if isinstance(value, dict) and kind is not None and kind == value.get("type"):
                selected: Schema = branch["then"]
                return selected
    return subschema


def _expand_schema(subschema: Schema, root_schema: Schema) -> Iterator[Schema]:
    """Yield the schema itself, the definition that it refers to, and each of its alternatives."""
    yield subschema
    if (name := subschema.get("$ref")) is not None:
        yield from _expand_schema(root_schema["$defs"][str(name).rsplit("/", 1)[-1]], root_schema)
    alternatives: list[Any] = subschema.get("anyOf", [])
    for alternative in alternatives:
        yield from _expand_schema(alternative, root_schema)
