"""Reads the YAML of a kubeconfig as kubectl does, in bounded time and memory: only the first document counts, and null means "not set"."""

from __future__ import annotations

import re
from typing import Any, ClassVar

import yaml

MAX_DEPTH = 20
_TOO_DEEP = f"is nested deeper than {MAX_DEPTH} levels"
MAX_VALUES = 100_000
MAX_ALIASED_VALUES = 20_000
"""What all aliases together may expand to. A long text counts as one value for every 200 characters."""
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,17}")


class InvalidKubeconfigError(Exception):
    """The message continues "kubeconfig PATH", and never quotes a secret."""


def _integer(loader: Any, node: yaml.Node) -> int | str:
    """Construct a plain decimal integer. Other spellings stay text, because converting 1:1:1:... would take quadratic time."""
    text: str = loader.construct_scalar(node)
    return int(text) if _INTEGER.fullmatch(text) else text


def _boolean(loader: Any, node: yaml.Node) -> bool | str:
    text: str = loader.construct_scalar(node)
    return yaml.SafeLoader.bool_values.get(text.lower(), text)


class _Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]  # libyaml is optional
    """Builds only the types of JSON. A node with any other tag, such as a date, becomes plain text, a list or a mapping."""

    yaml_constructors: ClassVar[dict[str, object]] = {
        "tag:yaml.org,2002:null": yaml.SafeLoader.construct_yaml_null,
        "tag:yaml.org,2002:bool": _boolean,
        "tag:yaml.org,2002:int": _integer,
    }

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[object, object]:  # noqa: FBT002 - PyYAML's signature
        return {key: value for key, value in super().construct_mapping(node, deep).items() if value is not None}


def load_document(text: bytes) -> object:
    """Return the first document, or None if there is none. Raises InvalidKubeconfigError."""
    try:
        _refuse_oversized(text)
        return next(iter(yaml.load_all(text, _Loader)), None)
    except yaml.MarkedYAMLError as error:
        if error.context == "while increasing flow level":  # libyaml reads ahead, and may reach its own limit first
            raise InvalidKubeconfigError(_TOO_DEEP) from None
        raise InvalidKubeconfigError(f"is not valid YAML{_describe_location(text, error)}") from None
    except yaml.reader.ReaderError as error:
        line = text.count(b"\n", 0, error.position) + 1
        raise InvalidKubeconfigError(f"has a control character or invalid UTF-8 at line {line}; save it as UTF-8") from None
    except ValueError:  # a tag or an escape sequence that is not Unicode
        raise InvalidKubeconfigError("is not valid YAML") from None


def _describe_location(text: bytes, error: yaml.MarkedYAMLError) -> str:
    """Return the line and the likely cause of an error. PyYAML's own description is not used, because it may quote a secret."""
    mark = error.problem_mark
    if mark is None:
        return ""
    line = b"".join(text.splitlines()[mark.line : mark.line + 1])
    location = f" at line {mark.line + 1}"
    if line.startswith(b"```"):
        return f"{location}; remove the Markdown code fence"
    if b"\t" in line and isinstance(error, yaml.scanner.ScannerError):
        return f"{location}; replace the tab with spaces"
    return f"{location}; replace its non-breaking spaces" if "\xa0".encode() in text else location


def _refuse_oversized(text: bytes) -> None:
    """Measure the document before it is built, because nested aliases expand exponentially."""
    sizes: dict[str | None, int] = {}
    open_collections: list[tuple[str | None, int]] = []
    total = aliased = 0
    for event in yaml.parse(text, _Loader):
        if isinstance(event, yaml.DocumentEndEvent):
            return
        if isinstance(event, yaml.AliasEvent):
            size = sizes.get(event.anchor, 0)
            total = total + size
            aliased = aliased + size
        elif isinstance(event, yaml.ScalarEvent):
            sizes[event.anchor] = 1 + len(event.value) // 200
            total += sizes[event.anchor]
        elif isinstance(event, yaml.CollectionStartEvent):
            open_collections.append((event.anchor, total))
            sizes[event.anchor] = MAX_ALIASED_VALUES + 1  # an alias inside its own anchor never ends
            total += 1
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, total_before = open_collections.pop()
            sizes[anchor] = total - total_before
        if len(open_collections) > MAX_DEPTH:
            raise InvalidKubeconfigError(_TOO_DEEP)
        if aliased > MAX_ALIASED_VALUES:
            raise InvalidKubeconfigError(f"has YAML aliases that expand to more than {MAX_ALIASED_VALUES} values; remove them")
        if total > MAX_VALUES:
            raise InvalidKubeconfigError(
                f"has more than {MAX_VALUES} values; extract one context with `kubectl config view --minify --raw`"
            )
