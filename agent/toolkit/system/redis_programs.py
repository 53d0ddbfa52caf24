"""Finds the program of a Redis or Valkey server."""

from __future__ import annotations

import shutil
from pathlib import Path

SERVER_PROGRAMS = ("redis-server", "valkey-server")
"""The possible names of the server's program."""


def find_server_program(directory: Path | None, name: str | None) -> str:
    """Return the server's program in `directory` or on PATH: the one called `name`, or else whichever is installed."""
    names = SERVER_PROGRAMS if name is None else (name,)
    program = next((candidate for candidate in names if shutil.which(candidate, path=directory)), names[0])
    return program if directory is None else str(directory / program)
