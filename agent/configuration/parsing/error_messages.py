"""Translates pydantic's validation errors into messages for the author of the file. Pure.

A message gives the expected value, the actual value unless it may be a secret, and the closest valid name. Values are quoted as they appear
in the file, before environment variables are expanded. pydantic's own terms never appear.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Mapping, Sequence
from types import NoneType, UnionType
from typing import Annotated, Union, get_args, get_origin

from pydantic import BaseModel
from pydantic_core import ErrorDetails

from agent.configuration.parsing.document import Path, Tree, looks_like_a_key
from agent.configuration.routing_kinds import OptionsOf
from agent.configuration.section import NAME_PATTERN
from agent.toolkit.security.masking import is_secret_key

MAX_QUOTE_LENGTH = 40
_EXPECTED_NAME = "expected a name of lower-case letters, digits, - and _ (at most 63, a letter or digit at both ends)"

KEY_SYNONYMS = {
    **dict.fromkeys(("notify", "alerting"), "notifications"),
    **dict.fromkeys(("interval", "frequency"), "every"),
    **dict.fromkeys(("retries", "failure_threshold"), "fall"),
    **dict.fromkeys(("slo", "sla"), "objective"),
    "tags": "labels",
}
"""Synonyms that users write for a key, which a similarity search would not find."""
PLANNED_VALUES: dict[str, tuple[str, ...]] = {
    "engine": ("cloudspace",),
    "control": ("systemd", "docker", "commands"),
    "durability": ("quorum",),
}

LIST_ALTERNATIVES = {"fence": " or a list such as [seal, kernel, watchdog]"}
"""By key, the text to append to the expected choices if the key also accepts a list."""

_ADDRESS = re.compile(r"^(?:[A-Za-z][A-Za-z0-9+.-]*://(?:[^\s/@?#=]+(?=[/?#]|$))?|[^\s/@?#=:]+:[0-9]+(?=[/?#]|$))")
"""Matches scheme, host and port, which a message may repeat. Credentials, the path and the query may contain a secret."""

_EXPECTED_MAPPING = "expected keys and values"
_TYPE_MESSAGES = {
    "string_type": "expected text",
    "path_type": "expected a path",
    "int_type": "expected a whole number in plain digits",
    "int_parsing": "expected a whole number in plain digits",
    "int_from_float": "expected a whole number in plain digits",
    "float_type": "expected a number in plain digits",
    "float_parsing": "expected a number in plain digits",
    "bool_type": "expected true or false",
    "bool_parsing": "expected true or false",
    "dict_type": _EXPECTED_MAPPING,
    "model_type": _EXPECTED_MAPPING,
    "model_attributes_type": _EXPECTED_MAPPING,
    "tuple_type": "expected a list",
    "list_type": "expected a list",
    "set_type": "expected a list",
    "frozen_set_type": "expected a list",
}
_LIMIT_MESSAGES = {
    "greater_than": ("gt", "expected more than {}"),
    "greater_than_equal": ("ge", "expected at least {}"),
    "less_than": ("lt", "expected less than {}"),
    "less_than_equal": ("le", "expected at most {}"),
    "string_too_short": ("min_length", "expected at least {} character(s)"),
    "string_too_long": ("max_length", "expected at most {} characters"),
    "too_short": ("min_length", "expected at least {} entry"),
    "too_long": ("max_length", "expected at most {} entries"),
}


def error_message(error: ErrorDetails, path: Path, raw_text: str | None, value: Tree, valid_keys: Iterable[str]) -> str:
    """Return the message for a pydantic error. `valid_keys` are the keys that are allowed at its position.

    `raw_text` is the scalar as written in the file, if it is one. `value` is the expanded value, which is never shown.
    """
    kind = error["type"]
    context = error.get("ctx", {})
    quotation = quote_value(path, raw_text)
    if error["loc"] and error["loc"][-1] == "[key]":
        return _EXPECTED_NAME + _name_hint(str(path[-1]) if path else "")
    if kind == "extra_forbidden":
        return unknown_key_message(path, valid_keys)
    if kind == "missing":
        return "this key is required"
    if kind in ("union_tag_not_found", "union_tag_invalid"):
        return _discriminator_message(path, context)
    if kind in ("literal_error", "enum"):
        if isinstance(value, dict) and len(value) == 1:  # `control: {systemd: UNIT}`
            raw_text = next(iter(value))
        return _choice_message(path, raw_text, quoted_choices(context.get("expected")))
    if kind == "string_pattern_mismatch":
        is_name = context.get("pattern") == NAME_PATTERN
        hint = _name_hint(raw_text) if is_name and quotation and raw_text else ""
        message = _EXPECTED_NAME + hint if is_name else "invalid format"
    elif kind in _LIMIT_MESSAGES:
        key, sentence = _LIMIT_MESSAGES[kind]
        message = sentence.format(_format_number(context.get(key)))
    elif kind == "value_error":
        message = _validator_message(str(context.get("error", "")), None if quotation else value, path)
    else:
        message = _type_message(kind, value) or _validator_message(error["msg"], None if quotation else value, path)
    return message + quotation


def _type_message(kind: str, value: Tree) -> str | None:
    message = _TYPE_MESSAGES.get(kind)
    is_list = message == _EXPECTED_MAPPING and isinstance(value, list)
    return f"{message}, not a list; start each entry with `name:` instead of a dash" if is_list else message


def _name_hint(raw_text: str) -> str:
    """Suggest the valid form of a name whose only faults are capitals, dots or spaces. Return "" for any other name."""
    normalised = re.sub(r"[\s.]+", "-", raw_text.lower())
    return f"; write {normalised}" if (looks_like_a_key(raw_text) or _is_title(raw_text)) and re.fullmatch(NAME_PATTERN, normalised) else ""


def _is_title(text: str) -> bool:
    """Return whether the text is a few words such as `My Shop`, and not a mistyped `password abc`."""
    return re.fullmatch(r"[A-Za-z]{1,20}( ([A-Za-z]{1,20}|[0-9]{1,3})){1,4}", text) is not None and not any(
        map(is_secret_key, text.split())
    )


def _discriminator_message(path: Path, context: Mapping[str, object]) -> str:
    """Return the message for a section in which the key that selects its type is missing or has an unknown value."""
    key = str(context.get("discriminator")).strip("'").removesuffix("()")  # the name of the key, or of the function that reads it
    if "tag" not in context:
        return f"the key {key} is required, because it selects the type of this entry"
    return f"{key}: {_choice_message((*path, key), str(context['tag']), quoted_choices(context.get('expected_tags')))}"


def quoted_choices(text: object) -> tuple[str, ...]:
    """Return the values that a pydantic message lists in single quotes."""
    return tuple(re.findall(r"'([^']*)'", str(text or "")))


def unknown_key_message(path: Path, valid_keys: Iterable[str]) -> str:
    """Return the message for an unknown key at `path`, with a hint based on the valid keys."""
    names = sorted(valid_keys)
    if path and str(path[-1]) in names:
        return "this key belongs to a different type and is not allowed here"
    key = str(path[-1]) if path else ""
    hint = did_you_mean(KEY_SYNONYMS[key] if KEY_SYNONYMS.get(key) in names else key, names) if path else ""
    if not hint and 0 < len(names) <= 12:
        hint = f"; valid keys are {', '.join(names)}"
    return f"unknown key{hint}"


def planned_value_message(raw_text: str, choices: Iterable[str]) -> str:
    """Return the message for a value that is planned but not supported in this version."""
    return f"{raw_text} is not available in this version of quorate; expected {' or '.join(choices)}"


def closest_key(name: str, valid_keys: Iterable[str]) -> str:
    """Return the known key that is most similar to `name`, or an empty string. Names that do not look like keys are never suggested."""
    by_normalised = {candidate.lower().replace("-", "_"): candidate for candidate in valid_keys if looks_like_a_key(candidate)}
    matches = difflib.get_close_matches(name.lower().replace("-", "_")[:100], tuple(by_normalised), n=1, cutoff=0.6)
    return by_normalised[matches[0]] if matches else ""


def did_you_mean(name: str, valid_keys: Iterable[str]) -> str:
    """Return ` (did you mean KEY?)` for the closest known key, or an empty string."""
    key = closest_key(name, valid_keys)
    return f" (did you mean {key}?)" if key else ""


def quote_value(path: Path, raw_text: str | None) -> str:
    """Return `, not 'VALUE'` if the value is short, printable and not a secret, or else ""."""
    if raw_text is None or any(isinstance(step, str) and is_secret_key(step) for step in path):
        return ""
    if not re.fullmatch(r"[ -~]+", raw_text, re.ASCII) or len(raw_text) > MAX_QUOTE_LENGTH or "://" in raw_text or "=" in raw_text:
        return ""
    return f", not '{raw_text}'"


def _choice_message(path: Path, raw_text: str | None, choices: tuple[str, ...]) -> str:
    key = next((step for step in reversed(path) if isinstance(step, str)), "")
    planned = PLANNED_VALUES.get(key, ())
    choices = tuple(choice for choice in choices if choice not in planned)
    if raw_text in planned:
        return planned_value_message(raw_text, choices)
    message = f"expected {choices[0]}" if len(choices) == 1 else f"expected one of {', '.join(choices)}"
    message += LIST_ALTERNATIVES.get(key, "") if path[-1:] == (key,) else ""
    return message + quote_value(path, raw_text) + (did_you_mean(raw_text, choices) if raw_text else "")


def _validator_message(message: str, value: Tree, path: Path) -> str:
    """Return a validator's own message on one line, or "invalid value" if it repeats a part of the value that may be a secret."""
    text = " ".join(message.removeprefix("Value error, ").replace("Input should be", "expected").split())
    pieces = ["" if value is None else str(value)]
    if isinstance(value, str):
        is_secret = any(isinstance(step, str) and is_secret_key(step) for step in path)
        rest = value if is_secret else _ADDRESS.sub("", value)
        pieces = re.split(r"[\s:@/?&'\"]+", re.sub(r"\w+\s*=", " ", rest))
    if not text or any(piece in text for piece in pieces if len(piece) > 2):
        return "invalid value"
    return (text[:1].lower() + text[1:])[:300]


def _format_number(number: object) -> str:
    return f"{number:g}" if isinstance(number, float) else str(number)


# ------------------------------------------------------------------ valid keys by path


def known_keys(model: type[BaseModel], path: Path) -> tuple[str, ...]:
    """Return the keys that are allowed in the section at `path` below `model`, or an empty tuple if it is not a section."""
    annotations = [model]
    for step in path:
        annotations = [child for annotation in annotations for child in _child_types(annotation, step)]
    return tuple(sorted({key for annotation in annotations for key in _fields(annotation)}))


def _fields(annotation: object) -> tuple[str, ...]:
    return tuple(annotation.model_fields) if isinstance(annotation, type) and issubclass(annotation, BaseModel) else ()


CONTAINER_TYPES = (dict, list, tuple, set, frozenset, Mapping, Sequence)


def _child_types(annotation: object, step: str | int) -> list[type]:
    """Return the types that the key or index `step` can have inside a value of this type."""
    if isinstance(annotation, type) and get_origin(annotation) is None and issubclass(annotation, BaseModel):
        field = annotation.model_fields.get(str(step))
        return [] if field is None else _alternative_types(field.annotation)
    arguments = [argument for argument in get_args(annotation) if argument is not Ellipsis]
    return _alternative_types(arguments[-1]) if arguments and get_origin(annotation) in CONTAINER_TYPES else []


def _alternative_types(annotation: object) -> list[type]:
    if get_origin(annotation) is Annotated:
        inner_type, *metadata = get_args(annotation)
        models = [model for item in metadata if isinstance(item, OptionsOf) for model in item.models()]
        return models or _alternative_types(inner_type)
    if get_origin(annotation) in (Union, UnionType):
        return [
            alternative for argument in get_args(annotation) if argument is not NoneType for alternative in _alternative_types(argument)
        ]
    return [annotation]  # type: ignore[list-item]
