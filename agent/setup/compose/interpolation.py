"""Expands $NAME, ${NAME}, ${NAME:-default} and its relatives in a Dockerfile or a shell command, which Compose leaves alone. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

MAX_VALUE_LENGTH = 100_000
_REFERENCE = re.compile(r"\$(?:\$|([A-Za-z_]\w*+)|\{([A-Za-z_]\w*+)(?:(:?[-+?])((?:[^{}]|\{[^{}]*+\})*+))?\})", re.ASCII)


def interpolate(text: str, variables: Mapping[str, str]) -> str:
    """Return the text with its variables expanded. One that is not set is empty. Defaults can be nested once."""

    def replacement(match: re.Match[str]) -> str:
        name = match[1] or match[2]
        if name is None:
            return "$"
        operator = match[3] or ""
        value = variables.get(name, "")
        is_set = bool(value) if operator.startswith(":") else name in variables
        if operator.endswith("+"):
            return interpolate(match[4], variables) if is_set else ""
        if operator.endswith("-") and not is_set:
            return interpolate(match[4], variables)
        return value

    return _REFERENCE.sub(replacement, text[:MAX_VALUE_LENGTH])[:MAX_VALUE_LENGTH]


def escape(text: str) -> str:
    """Return the text in the form that Compose and quorate.yaml expand to it."""
    return text.replace("$", "$$")
