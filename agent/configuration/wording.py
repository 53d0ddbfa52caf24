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

from agent.configuration.document import Path, Tree, looks_like_a_key
from agent.configuration.follower_kinds import OptionsOf
from agent.configuration.section import NAME_PATTERN
from agent.toolkit.secrets import is_secret_key

LONGEST_QUOTE = 40
_NAME_WANTED = "expected a name of lower-case letters, digits, - and _ (at most 63, a letter or digit at both ends)"

ALSO_CALLED = {"notify": "notifications", "alerting": "notifications"}
"""Synonyms that users write for a key, which a similarity search would not find."""
LATER_VALUES: dict[str, tuple[str, ...]] = {
    "engine": ("cloudspace",),
    "control": ("systemd", "docker", "commands"),
    "durability": ("quorum",),
}

OR_A_LIST = {"fence": " or a list such as [seal, kernel, watchdog]"}
"""By key, the text to append to the expected choices if the key also accepts a list."""

_ADDRESS = re.compile(r"^(?:[A-Za-z][A-Za-z0-9+.-]*://(?:[^\s/@?#=]+(?=[/?#]|$))?|[^\s/@?#=:]+:[0-9]+(?=[/?#]|$))")
"""Matches scheme, host and port, which a message may repeat. Credentials, the path and the query may contain a secret."""

_KEYS_WANTED = "expected keys and values"
_TYPES = {
    "string_type": "expected text",
    "path_type": "expected a path",
    "int_type": "expected a whole number in plain digits",
    "int_parsing": "expected a whole number in plain digits",
    "int_from_float": "expected a whole number in plain digits",
    "float_type": "expected a number in plain digits",
    "float_parsing": "expected a number in plain digits",
    "bool_type": "expected true or false",
    "bool_parsing": "expected true or false",
    "dict_type": _KEYS_WANTED,
    "model_type": _KEYS_WANTED,
    "model_attributes_type": _KEYS_WANTED,
    "tuple_type": "expected a list",
    "list_type": "expected a list",
    "set_type": "expected a list",
    "frozen_set_type": "expected a list",
}
_LIMITS = {
    "greater_than": ("gt", "expected more than {}"),
    "greater_than_equal": ("ge", "expected at least {}"),
    "less_than": ("lt", "expected less than {}"),
    "less_than_equal": ("le", "expected at most {}"),
    "string_too_short": ("min_length", "expected at least {} character(s)"),
    "string_too_long": ("max_length", "expected at most {} characters"),
    "too_short": ("min_length", "expected at least {} entry"),
    "too_long": ("max_length", "expected at most {} entries"),
}


def sentence_of(fault: ErrorDetails, path: Path, written: str | None, value: Tree, known: Iterable[str]) -> str:
    """Return the message for a pydantic error. `valid_keys` are the keys that are allowed at its position.

    `raw_text` is the scalar as written in the file, if it is one. `value` is the expanded value, which is never shown.
    """
    kind = fault["type"]
    context = fault.get("ctx", {})
    shown = quoted(path, written)
    if fault["loc"] and fault["loc"][-1] == "[key]":
        return _NAME_WANTED + _as_a_name(str(path[-1]) if path else "")
    if kind == "extra_forbidden":
        return unknown_key(path, known)
    if kind == "missing":
        return "this key is required"
    if kind in ("union_tag_not_found", "union_tag_invalid"):
        return _which_kind(path, context)
    if kind in ("literal_error", "enum"):
        if isinstance(value, dict) and len(value) == 1:  # `control: {systemd: UNIT}`
            written = next(iter(value))
        return _choice(path, written, quoted_words(context.get("expected")))
    if kind == "string_pattern_mismatch":
        is_name = context.get("pattern") == NAME_PATTERN
        hint = _as_a_name(written) if is_name and shown and written else ""
        wanted = _NAME_WANTED + hint if is_name else "invalid format"
    elif kind in _LIMITS:
        key, sentence = _LIMITS[kind]
        wanted = sentence.format(_plain(context.get(key)))
    elif kind == "value_error":
        wanted = _own_words(str(context.get("error", "")), None if shown else value, path)
    else:
        wanted = _type_wanted(kind, value) or _own_words(fault["msg"], None if shown else value, path)
    return wanted + shown


def _type_wanted(kind: str, value: Tree) -> str | None:
    wanted = _TYPES.get(kind)
    is_list = wanted == _KEYS_WANTED and isinstance(value, list)
    return f"{wanted}, not a list; start each entry with `name:` instead of a dash" if is_list else wanted


def _as_a_name(written: str) -> str:
    """Suggest the valid form of a name whose only faults are capitals, dots or spaces. Return "" for any other name."""
    plain = re.sub(r"[\s.]+", "-", written.lower())
    return f"; write {plain}" if looks_like_a_key(written) and re.fullmatch(NAME_PATTERN, plain) else ""


def _which_kind(path: Path, context: Mapping[str, object]) -> str:
    """Return the message for a section in which the key that selects its type is missing or has an unknown value."""
    key = str(context.get("discriminator")).strip("'").removesuffix("()")  # the name of the key, or of the function that reads it
    if "tag" not in context:
        return f"the key {key} is required, because it selects the type of this entry"
    return f"{key}: {_choice((*path, key), str(context['tag']), quoted_words(context.get('expected_tags')))}"


def quoted_words(said: object) -> tuple[str, ...]:
    """Return the values that a pydantic message lists in single quotes."""
    return tuple(re.findall(r"'([^']*)'", str(said or "")))


def unknown_key(path: Path, known: Iterable[str]) -> str:
    """Return the message for an unknown key at `path`, with a hint based on the valid keys."""
    names = sorted(known)
    if path and str(path[-1]) in names:
        return "this key belongs to a different type and is not allowed here"
    hint = nearest(ALSO_CALLED.get(str(path[-1]), str(path[-1])), names) if path else ""
    if not hint and 0 < len(names) <= 12:
        hint = f"; valid keys are {', '.join(names)}"
    return f"unknown key{hint}"


def not_yet(written: str, choices: Iterable[str]) -> str:
    """Return the message for a value that is planned but not supported in this version."""
    return f"{written} is not available in this version of quorate; expected {' or '.join(choices)}"


def closest_key(name: str, known: Iterable[str]) -> str:
    """Return the known key that is most similar to `name`, or an empty string. Names that do not look like keys are never suggested."""
    by_form = {candidate.lower().replace("-", "_"): candidate for candidate in known if looks_like_a_key(candidate)}
    matches = difflib.get_close_matches(name.lower().replace("-", "_")[:100], tuple(by_form), n=1, cutoff=0.6)
    return by_form[matches[0]] if matches else ""


def nearest(name: str, known: Iterable[str]) -> str:
    """Return ` (did you mean KEY?)` for the closest known key, or an empty string."""
    key = closest_key(name, known)
    return f" (did you mean {key}?)" if key else ""


def quoted(path: Path, written: str | None) -> str:
    """Return `, not 'VALUE'` if the value is short, printable and not a secret, or else ""."""
    if written is None or any(isinstance(step, str) and is_secret_key(step) for step in path):
        return ""
    if not re.fullmatch(r"[ -~]+", written, re.ASCII) or len(written) > LONGEST_QUOTE or "://" in written or "=" in written:
        return ""
    return f", not '{written}'"


def _choice(path: Path, written: str | None, choices: tuple[str, ...]) -> str:
    key = next((step for step in reversed(path) if isinstance(step, str)), "")
    later = LATER_VALUES.get(key, ())
    choices = tuple(choice for choice in choices if choice not in later)
    if written in later:
        return not_yet(written, choices)
    wanted = f"expected {choices[0]}" if len(choices) == 1 else f"expected one of {', '.join(choices)}"
    wanted += OR_A_LIST.get(key, "") if path[-1:] == (key,) else ""
    return wanted + quoted(path, written) + (nearest(written, choices) if written else "")


def _own_words(message: str, value: Tree, path: Path) -> str:
    """Return a validator's own message on one line, or "invalid value" if it repeats a part of the value that may be a secret."""
    plain = " ".join(message.removeprefix("Value error, ").replace("Input should be", "expected").split())
    pieces = ["" if value is None else str(value)]
    if isinstance(value, str):
        is_secret = any(isinstance(step, str) and is_secret_key(step) for step in path)
        rest = value if is_secret else _ADDRESS.sub("", value)
        pieces = re.split(r"[\s:@/?&'\"]+", re.sub(r"\w+\s*=", " ", rest))
    if not plain or any(piece in plain for piece in pieces if len(piece) > 2):
        return "invalid value"
    return (plain[:1].lower() + plain[1:])[:300]


def _plain(number: object) -> str:
    return f"{number:g}" if isinstance(number, float) else str(number)


# ------------------------------------------------------------------ valid keys by path


def known_keys(model: type[BaseModel], path: Path) -> tuple[str, ...]:
    """Return the keys that are allowed in the section at `path` below `model`, or an empty tuple if it is not a section."""
    places = [model]
    for step in path:
        places = [inner for place in places for inner in _below(place, step)]
    return tuple(sorted({key for place in places for key in _fields(place)}))


def _fields(annotation: object) -> tuple[str, ...]:
    return tuple(annotation.model_fields) if isinstance(annotation, type) and issubclass(annotation, BaseModel) else ()


SECTIONS = (dict, list, tuple, set, frozenset, Mapping, Sequence)


def _below(annotation: object, step: str | int) -> list[type]:
    """Return the types that the key or index `step` can have inside a value of this type."""
    if isinstance(annotation, type) and get_origin(annotation) is None and issubclass(annotation, BaseModel):
        field = annotation.model_fields.get(str(step))
        return [] if field is None else _choices(field.annotation)
    arguments = [argument for argument in get_args(annotation) if argument is not Ellipsis]
    return _choices(arguments[-1]) if arguments and get_origin(annotation) in SECTIONS else []


def _choices(annotation: object) -> list[type]:
    if get_origin(annotation) is Annotated:
        written, *more = get_args(annotation)
        found = [model for each in more if isinstance(each, OptionsOf) for model in each.models()]
        return found or _choices(written)
    if get_origin(annotation) in (Union, UnionType):
        return [one for argument in get_args(annotation) if argument is not NoneType for one in _choices(argument)]
    return [annotation]  # type: ignore[list-item]
