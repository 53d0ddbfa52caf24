"""The JSON Schema of the configuration file, for editors: every key with its description, and the options of each check type.

It is generated from the models; a test compares it with config/schema.json. `quorate config check` validates what a schema cannot express:
references, relations between values, and environment variables.
"""

from __future__ import annotations

import ast
import functools
import inspect
import itertools
import textwrap
from typing import Any, cast

from pydantic import BaseModel
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue
from pydantic_core import core_schema

from agent.configuration.model import Configuration
from agent.configuration.sections.instances import INSTANCES
from agent.toolkit.units import DURATION_PATTERN, SIZE_PATTERN, format_duration, format_size
from checks.base import AnyCheck
from checks.loading import KindUnavailable, known_kinds, load_kind

DIALECT = "https://json-schema.org/draft/2020-12/schema"
REFERENCE = "#/$defs/{model}"

Schema = dict[str, Any]


class _Generator(GenerateJsonSchema):
    """Pydantic's schema generator, extended to use each field's docstring as its description."""

    def model_schema(self, schema: core_schema.ModelSchema) -> JsonSchemaValue:
        json_schema = super().model_schema(schema)
        for name, description in field_docstrings(schema["cls"]).items():
            if name in json_schema.get("properties", {}):
                json_schema["properties"][name].setdefault("description", description)
        return json_schema

    def field_title_should_be_set(self, _schema: object) -> bool:
        """Omit field titles, which would only repeat the key."""
        return False


def field_docstrings(model: type[BaseModel]) -> dict[str, str]:
    """Return the docstring of each field of the model, by field name.

    Pydantic can read them too, but it would do so at every agent start, which costs a sixth of the startup time.
    """
    docstrings: dict[str, str] = {}
    for base in reversed([base for base in model.__mro__ if issubclass(base, BaseModel) and base is not BaseModel]):
        for field, next_statement in itertools.pairwise(_body_of(base)):
            match field, next_statement:
                case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                    docstrings[name] = inspect.cleandoc(text)
    return docstrings


@functools.cache
def _body_of(model: type[BaseModel]) -> list[ast.stmt]:
    """Return the statements of the class body, or an empty list for a class without source, such as one from `create_model`.

    The result is cached, because Python parses a whole file to find a class.
    """
    try:
        source = inspect.getsource(model)
    except OSError, TypeError:
        return []
    (definition,) = ast.parse(textwrap.dedent(source)).body
    assert isinstance(definition, ast.ClassDef)
    return definition.body


def schema() -> Schema:
    """Return the JSON Schema of the file. It is identical for the same version, plugins and client libraries."""
    root = _model_schema(Configuration)
    definitions = cast("Schema", root["$defs"])
    _add_engines(definitions)
    common = definitions["CheckEntry"]
    definitions["CheckEntry"] = {
        "description": common["description"],
        "type": "object",
        "required": ["type"],
        "properties": {"type": {"enum": list(known_kinds()), "description": common["properties"]["type"]["description"]}},
        "allOf": [
            _add_kind(kind, check_class, common, definitions)
            for kind in known_kinds()
            if (check_class := _load_if_available(kind)) is not None
        ],
    }
    root["anyOf"] = [{"required": root.pop("required")}, {"required": ["checks"], "not": {"required": ["groups"]}}]
    return {"$schema": DIALECT, **root, "title": "quorate.yaml"}


def _add_engines(definitions: Schema) -> None:
    """Define a section for each engine, and allow all engine keys on a member.

    The schema cannot restrict a member to the keys of its group's engine; `config check` does that.
    """
    section = definitions.pop("EngineSection")
    group = definitions["Group"]
    member = definitions["Member"]
    keys: Schema = {}
    for engine, model in INSTANCES.items():
        name = f"engine_{engine}"
        definitions |= _definitions(model, name)
        properties = definitions[name]["properties"]
        definitions[name] = {**section, "properties": properties, "additionalProperties": False, "title": f"engine: {engine}"}
        group["properties"][engine]["$ref"] = REFERENCE.format(model=name)
        for key, value in properties.items():
            variants = keys.setdefault(key, [])
            if value not in variants:
                variants.append(value)
    engine_properties = {key: values[0] if len(values) == 1 else {"anyOf": values} for key, values in keys.items()}
    member |= {"properties": {**engine_properties, **member["properties"]}, "additionalProperties": False}


def _load_if_available(kind: str) -> type[AnyCheck] | None:
    """Return the check class, or None if its client library is not installed. The schema then accepts any keys for this type."""
    try:
        return load_kind(kind)
    except KindUnavailable:
        return None


def _add_kind(kind: str, check_class: type[AnyCheck], common: Schema, definitions: Schema) -> Schema:
    """Add the definition of one check type (common keys, its levels and its options), and return the if/then branch that selects it."""
    definitions |= _definitions(check_class.options_model, f"check_{kind}")
    entry = definitions[f"check_{kind}"]
    properties = {**common["properties"], **entry.get("properties", {})}
    properties["type"] = {"const": kind}
    levels = sorted(level.value for level in check_class.levels)
    properties["level"] = {**_without(common["properties"]["level"], "$ref"), "enum": levels}
    entry |= {
        "properties": properties,
        "required": ["type", *entry.get("required", ())],
        "additionalProperties": False,
        "title": f"type: {kind}",
    }
    condition = {"properties": {"type": {"const": kind}}, "required": ["type"]}
    return {"if": condition, "then": {"$ref": REFERENCE.format(model=f"check_{kind}")}}


def _definitions(model: type[BaseModel], name: str) -> Schema:
    """Return the model's schema as definition `name`, with those of its nested models, which are prefixed to avoid name clashes."""
    model_schema = _model_schema(model, prefix="" if name == model.__name__ else f"{name}_")
    nested = cast("Schema", model_schema.pop("$defs", {}))
    return {**nested, name: model_schema}


def _model_schema(model: type[BaseModel], prefix: str = "") -> Schema:
    raw = model.model_json_schema(schema_generator=_Generator, ref_template=REFERENCE.replace("{model}", prefix + "{model}"))
    if "$defs" in raw:
        raw["$defs"] = {prefix + name: value for name, value in raw["$defs"].items()}
    return cast("Schema", _for_editors(raw))


def _for_editors(value: Any) -> Any:
    """Adapt the schema for editors: remove null, because an unset key is simply omitted, and format defaults as in the file."""
    if isinstance(value, list):
        return [_for_editors(item) for item in value]
    if not isinstance(value, dict):
        return value
    result = {key: _for_editors(item) for key, item in value.items() if key not in ("gt", "ge") and item is not None}
    choices = [choice for choice in result.get("anyOf", ()) if choice != {"type": "null"}]
    if len(choices) == 1:
        result = {**choices[0], **_without(result, "anyOf")}
    elif choices:
        result["anyOf"] = choices
    if "patternProperties" in result:
        result["additionalProperties"] = False
    if isinstance(result.get("default"), (int, float)) and result.get("pattern") in (DURATION_PATTERN, SIZE_PATTERN):
        result["default"] = (format_duration if result["pattern"] == DURATION_PATTERN else format_size)(result["default"])
    return result


def _without(value: Schema, key: str) -> Schema:
    return {name: item for name, item in value.items() if name != key}
