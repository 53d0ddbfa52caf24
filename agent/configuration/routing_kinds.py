"""The keys of `follows_leader` and `traffic` whose option models are defined in actions/, next to the class that uses them.

A type is imported when an entry first uses it, or when the schema is generated. Until then only its key is known.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Annotated, Any, Union

from pydantic import BaseModel, Field, GetCoreSchemaHandler, GetJsonSchemaHandler, TypeAdapter, ValidationInfo, create_model
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema, PydanticKnownError, core_schema

from actions.dns.options import DnsOptions
from actions.loading import Package, known_kinds, load_kind

PROVIDER_KEY = "provider"
"""The key of a `dns` entry that selects the model for its other keys."""


@dataclass(frozen=True, slots=True)
class OptionsOf:
    """Type annotation that validates a value with the option model of `kind`, or of the provider that the entry names."""

    package: Package
    kind: str = ""

    def models(self) -> tuple[type[BaseModel], ...]:
        """Return all option models that the value can have."""
        return tuple(load_kind(self.package, kind).options_model for kind in ((self.kind,) if self.kind else known_kinds(self.package)))

    def description(self) -> str:
        """Return a sentence that describes what this type of entry updates."""
        text = load_kind(self.package, self.kind).description
        return f"{text[:1].upper()}{text[1:]}."

    def __get_pydantic_core_schema__(self, source: object, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.with_info_plain_validator_function(self._validate)

    def __get_pydantic_json_schema__(self, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        models = self.models()
        if not self.kind:
            one_of: Any = Annotated[Union[models], Field(discriminator=PROVIDER_KEY)]  # noqa: UP007 - the models are known only at run time
            return handler(TypeAdapter(one_of).core_schema)
        return {**handler(_named_schema(models[0])), "description": self.description()}

    def _validate(self, value: object, info: ValidationInfo) -> BaseModel:
        """Validate `value` with its option model. Errors get their full path, because pydantic prefixes them with the key."""
        if isinstance(value, BaseModel):
            return value
        model: type[BaseModel] = load_kind(self.package, self.kind or _provider_of(value)).options_model
        return model.model_validate_json(json.dumps(value), strict=True) if info.mode == "json" else model.model_validate(value)


def _named_schema(model: type[BaseModel]) -> CoreSchema:
    """Return the model's schema as a named definition. By default, pydantic would inline it."""
    schema = TypeAdapter(model).core_schema
    name = f"{model.__module__}.{model.__name__}:0"
    if schema["type"] == "definitions":
        return schema
    return core_schema.definitions_schema(core_schema.definition_reference_schema(name), [{**schema, "ref": name}])


def _provider_of(value: object) -> str:
    """Return the DNS provider that an entry names. Raises the same errors as pydantic does for a discriminated union."""
    if not isinstance(value, Mapping):
        raise PydanticKnownError("model_attributes_type")
    if PROVIDER_KEY not in value:
        raise PydanticKnownError("union_tag_not_found", {"discriminator": repr(PROVIDER_KEY)})
    provider = str(value[PROVIDER_KEY])
    providers = known_kinds(Package.DNS)
    if provider not in providers:
        tags = ", ".join(map(repr, providers))
        raise PydanticKnownError("union_tag_invalid", {"discriminator": repr(PROVIDER_KEY), "tag": provider, "expected_tags": tags})
    return provider


Dns = Annotated[DnsOptions, OptionsOf(Package.DNS)]
"""A DNS name that follows the leader, with the options of its provider."""


def with_kinds[ModelT: BaseModel](package: Package) -> Callable[[type[ModelT]], type[ModelT]]:
    """Return a class decorator that adds an optional field to a model for each action type in `package`, a subpackage of actions/."""

    def extended(model: type[ModelT]) -> type[ModelT]:
        keys: dict[str, Any] = {kind: (Annotated[BaseModel, OptionsOf(package, kind)] | None, None) for kind in known_kinds(package)}
        return create_model(model.__name__, __base__=model, __module__=model.__module__, __doc__=model.__doc__, **keys)

    return extended
