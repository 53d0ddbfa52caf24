"""Recognises templates and placeholders, which would otherwise be imported as names, addresses or passwords. Pure."""

from __future__ import annotations

import os
import re

from agent.configuration.parsing.document import expand
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.text import clean
from agent.toolkit.tokens import without_comment

REFERENCE = re.compile(r"\$\{[A-Za-z_]\w*+(?::-[^{}]*+)?\}", re.ASCII)
"""An environment variable, as quorate.yaml and Compose write it."""
MAX_VALUE_LENGTH = 4096

_TEMPLATE = re.compile(r"\{\{[^{}]*+\}\}|\{%[-+]?\s*+(?:if|for|set|include|extends|raw)\b|<%[-= ]")
_FORMAT_ARGUMENT = re.compile(r"\b(?:docker|podman|kubectl) ")
PLACEHOLDER = re.compile(r"\$?\{[\w.-]++\}|<[\w .-]++>|\$[A-Za-z_]\w*+|%\w++%|@\w++@|\b__[A-Z][A-Z_]*+(?<=__)")


def refuse_template(text: str) -> None:
    """Raise ConfigurationError if the text has Jinja, Go or ERB markup. Docker's own `--format '{{...}}'` in a script is not markup."""
    for number, line in enumerate(text.split("\n"), 1):
        if _TEMPLATE.search(line) and _TEMPLATE.search(without_comment(line, "#!")) and not _FORMAT_ARGUMENT.search(line):
            raise ConfigurationError((f"line {number}: the file is a template; render it first, or pass the file that is installed",))


def resolve_placeholders(value: str, location: str) -> str:
    """Return the value with `${NAME}` replaced from the environment. Raises ConfigurationError for any placeholder that remains."""
    if len(value) > MAX_VALUE_LENGTH:
        raise ConfigurationError((f"{location}: the value is longer than {MAX_VALUE_LENGTH} characters",))
    if "${" in value:
        try:
            return expand(value, os.environ)
        except ValueError as error:
            raise ConfigurationError((f"{location}: the value is a placeholder, and {error}",)) from None
    if match := PLACEHOLDER.search(value):
        raise ConfigurationError((f"{location}: {clean(match[0])} is a placeholder; render the template first",))
    return value


def is_password_placeholder(password: str) -> bool:
    """Return whether it looks like `<password>` or `$DB_SECRET`. A real password can contain any character, so the test is narrow."""
    return bool(PLACEHOLDER.fullmatch(password) and re.search("pass|secret|token", password, re.IGNORECASE))
