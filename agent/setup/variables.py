"""Reads the variables of another tool's group from an environment file, or from the services of a Compose file.

Compose is not used: the import runs on database hosts, which may lack it, and `docker run --env-file` keeps a `$` that it would expand.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections import ChainMap
from collections.abc import Iterator, Mapping

from agent.configuration.parsing.document import Tree, expand
from agent.setup.import_result import ImportResult
from agent.setup.placeholders import MAX_VALUE_LENGTH, REFERENCE, refuse_template
from agent.setup.settings import Settings
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.masking import is_secret_key

ASSIGNMENT = re.compile(r"^[^\S\n]*+(?:export[^\S\n]++)?([A-Za-z_]\w*+)[^\S\n]*+=", re.MULTILINE | re.IGNORECASE)
_QUOTED = re.compile(r"""[^\S\n]*+(?:'([^']*+)'|"((?:\\.|[^"\\])*+)")[^\S\n]*+(?:#[^\n]*+)?(?:\n|\Z)""", re.DOTALL)


def read_file(text: str, reading: ImportResult) -> dict[str, str]:
    """Return the variables of an environment file, as Compose and shells read them. Raises ConfigurationError with one line."""
    variables: dict[str, str] = {}
    environment = ChainMap[str, str]({}, dict(os.environ))
    position = 0
    number = 1
    text = text + "\n"
    while position < len(text):
        end = text.index("\n", position) + 1
        if assigned := ASSIGNMENT.match(text, position):
            name = assigned[1]
            value = text[assigned.end() : end]
            if quoted := _QUOTED.match(text, assigned.end()):
                value = quoted[1] or re.sub(r"""\\(["\\$])""", r"\1", quoted[2] or "")
                end = quoted.end()
            elif value.lstrip().startswith(("'", '"')):
                raise ConfigurationError((f"line {number}: expected one value in quotes, followed by at most a comment",))
            else:
                value = re.split(r"\s#", value, maxsplit=1)[0].strip()
            if not (quoted and quoted[1]):
                value = _expanded(reading, name, value, environment) if "${" in value else _literal(reading, name, value)
            variables[name.upper()] = value
            if len(value) <= MAX_VALUE_LENGTH:
                environment[name] = value
        elif (line := text[position:end].strip()) and not line.startswith("#"):
            reading.warn(f"line {number}", "ignored, because it is not NAME=VALUE")
        number += text.count("\n", position, end)
        position = end
    return variables


def read_compose(tree: Mapping[str, Tree]) -> Iterator[tuple[str, dict[str, str], ImportResult]]:
    """Yield the name, the variables and the remarks of each service. Raises ConfigurationError with one line."""
    for name, definition in Settings(tree).section("services").items():
        service = Settings(definition if isinstance(definition, dict) else {})
        reading = ImportResult()
        declared = service.get("environment")
        if isinstance(declared, list):
            assignments = (entry.partition("=") for entry in declared if isinstance(entry, str))
            declared = {key: value for key, _, value in assignments}
        variables = {}
        for key, value in declared.items() if isinstance(declared, dict) else ():
            if isinstance(value, str):
                variables[key.strip().upper()] = _expanded(reading, key, value, os.environ)
        if service.has("env_file"):
            reading.warn("env_file", "not followed; pass the output of `docker compose config` instead")
        yield name, variables, reading


def refuse_templates(variables: Mapping[str, str]) -> None:
    """Raise ConfigurationError if a value has template markup."""
    for name, value in variables.items():
        try:
            refuse_template(value)
        except ConfigurationError:
            raise ConfigurationError((f"{name}: the file is a template; render it first",)) from None


def _expanded(reading: ImportResult, name: str, value: str, environment: Mapping[str, str]) -> str:
    """Return the value with `${NAME}` and `$$` expanded.

    If it refers to a variable that is not set, the value is returned unchanged, so that a later error message can name the variable.
    """
    with contextlib.suppress(ValueError):
        if len(value) <= MAX_VALUE_LENGTH and len(expanded := expand(value, environment)) <= MAX_VALUE_LENGTH:
            _literal(reading, name, REFERENCE.sub("", value.replace("$$", "")))
            return expanded
    return _literal(reading, name, value)


def _literal(reading: ImportResult, name: str, value: str) -> str:
    """Return the value unchanged, and add a warning if it is a secret that contains `$`.

    Compose and shells would expand the `$`, and only `docker run --env-file` takes it literally.
    """
    if "$" in value and is_secret_key(name) and not REFERENCE.fullmatch(value):
        reading.warn(name, "the `$` in this value is kept, though Compose and shells would expand it; check the password if it is used")
    return value
