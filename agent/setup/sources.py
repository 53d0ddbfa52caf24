"""Detects the format of a file and calls its importer: Patroni, keepalived, Sentinel, repmgr or environment variables."""

from __future__ import annotations

import re
from pathlib import Path

from agent.configuration.loader import read_text
from agent.setup import container_names, keepalived, patroni, repmgr, sentinel
from agent.setup.reading import Reading
from agent.setup.words import words_of
from agent.toolkit.errors import ConfigurationError

KNOWN = "patroni.yml, keepalived.conf, sentinel.conf, repmgr.conf or a file of environment variables"
BYTE_ORDER_MARK = "\ufeff"
"""Windows puts it before the text."""
_VARIABLE = re.compile(r"\s*(?:export\s+)?([A-Z][A-Z0-9_]*)=(.*)")


def read(path: Path, here: str, address: str | None = None) -> Reading:
    """What the file says. `here` and `address`: this node's. Raises ConfigurationError with one line that names the file."""
    text = read_text(path).removeprefix(BYTE_ORDER_MARK)
    try:
        return _read(text, here, address)
    except ConfigurationError as error:
        raise ConfigurationError(tuple(f"{path}: {problem}" for problem in error.problems)) from None
    except ValueError as error:
        raise ConfigurationError((f"{path}: invalid number, address or command ({error})",)) from None


def _read(text: str, here: str, address: str | None) -> Reading:
    if re.search(r"^\s*vrrp_instance\b", text, re.MULTILINE):
        return keepalived.read(text, here)
    if re.search(r"^\s*sentinel\s+monitor\b", text, re.MULTILINE | re.IGNORECASE):
        return sentinel.read(text, address, here if address else None)
    if re.search(r"^\s*conninfo\s*=", text, re.MULTILINE):
        return repmgr.read(text)
    if re.search(r"^scope\s*:", text, re.MULTILINE):
        return patroni.read(text)
    variables = {found[1]: _value(found[2]) for line in text.splitlines() if (found := _VARIABLE.fullmatch(line))}
    if any(name.startswith("REPMGR_") for name in variables):
        return repmgr.read_environment(variables)
    if variables:
        return container_names.read(variables, here)
    raise ConfigurationError((f"unknown file format; expected {KNOWN}",))


def _value(written: str) -> str:
    """Without its quotes, where it has them: shells take them away, Docker does not."""
    words = words_of(written)
    return words[0] if written[:1] in ("'", '"') and words else written.strip()
