"""Finds the mistake in a JMESPath expression that makes a comparison fail without an error. Pure.

In `status == "DOWN"` and `status == DOWN`, the right side names a field. A missing field is null, so the comparison is never true.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

_LITERAL_OR_COMPARED_FIELD = re.compile(
    r"""'(?:[^'\\]|\\.)*'|`(?:[^`\\]|\\.)*`"""
    r"""|[=!]=\s*(?:"(?P<quoted>[^"\\]*)"|(?P<bare>true|false|[A-Z][A-Z0-9_]+))(?!\s*[.\[(]|\w)"""
    r"""|"(?:[^"\\]|\\.)*\""""
)


def suspected_literals(expression: str) -> Iterator[tuple[str, str]]:
    """Yield each field that was probably meant as a value, with the way to write that value."""
    for match in _LITERAL_OR_COMPARED_FIELD.finditer(expression):
        if (name := match["quoted"] if match["bare"] is None else match["bare"]) is not None:
            yield name, f"`{name}`" if match["bare"] in ("true", "false") else f"'{name}'"


def has_field(document: Any, name: str) -> bool:
    """Return whether any object in the document has this field."""
    pending = [document]
    while pending:
        value = pending.pop()
        if isinstance(value, dict) and name in value:
            return True
        if isinstance(value, dict | list):
            pending += value.values() if isinstance(value, dict) else value
    return False
