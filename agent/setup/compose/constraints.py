"""Evaluates the `constraints` of Traefik's Docker provider, which select containers by their labels. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

_TEST = re.compile(r"""(Label|LabelRegex)\(\s*[`"]([^`"]*)[`"]\s*,\s*[`"]([^`"]*)[`"]\s*\)""")
_INNERMOST = re.compile(r"\((!*[TF](?:(?:&&|\|\|)!*[TF])*)\)")


def meets_constraints(expression: str, labels: Mapping[str, str]) -> bool | None:
    """Return whether the labels meet the expression, or None if it is not understood."""

    def test(match: re.Match[str]) -> str:
        function, name, expected = match.groups()
        value = labels.get(name, "")
        return "T" if (value == expected if function == "Label" else re.search(expected, value)) else "F"

    try:
        text = "(" + "".join(_TEST.sub(test, expression).split()) + ")"
    except re.error:
        return None
    while _INNERMOST.search(text):
        text = _INNERMOST.sub(_evaluate, text)
    return {"T": True, "F": False}.get(text)


def _evaluate(match: re.Match[str]) -> str:
    alternatives = match[1].replace("!!", "").split("||")
    return "T" if any(all(term in ("T", "!F") for term in terms.split("&&")) for terms in alternatives) else "F"
