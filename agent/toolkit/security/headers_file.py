"""Reads files of secret HTTP headers, which have lines of `Name: value`."""

from __future__ import annotations

import re
from pathlib import Path

from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.masking import remember, secrets_in_headers
from agent.toolkit.security.secrets import read_small_file

HEADERS_LIMIT_BYTES = 16384
HEADER_NAME = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")


def read_headers_file(path: Path) -> dict[str, str]:
    """Return the headers in a file. Raises ConfigurationError, whose message never includes the file's content."""
    lines = read_small_file(path, HEADERS_LIMIT_BYTES, "expected lines of `Name: value`").splitlines()
    pairs = [line.partition(":") for line in lines if line.strip()]
    if any(not colon or HEADER_NAME.fullmatch(name.strip()) is None or not value.strip().isprintable() for name, colon, value in pairs):
        raise ConfigurationError((f"{path}: expected lines of `Name: value`",))
    headers = {name.strip(): value.strip() for name, _, value in pairs}
    remember(path, secrets_in_headers(headers))
    return headers
