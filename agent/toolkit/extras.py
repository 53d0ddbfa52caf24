"""The command that adds an optional package to this installation, whichever tool has made it."""

from __future__ import annotations

import contextlib
import re
import shlex
import sys
from importlib.util import find_spec
from pathlib import Path
lazy from importlib import metadata


def install_command(extra: str) -> str:
    """Return the command that installs the packages of an extra. It names them, so that it does not ask an index for quorate itself."""
    prefix = Path(sys.prefix)
    if (prefix / "pipx_metadata.json").exists():
        program: tuple[str, ...] = ("pipx", "inject", prefix.name)
    elif find_spec("pip") is None:
        program = ("uv", "pip", "install", "--python", sys.executable)
    else:
        program = (sys.executable, "-m", "pip", "install")
    return shlex.join((*program, *(_requirements(extra) or [f"quorate[{extra}]"])))


def _requirements(extra: str) -> list[str]:
    with contextlib.suppress(metadata.PackageNotFoundError):
        matches = (re.fullmatch(rf"(.+?) *; *extra == ['\"]{extra}['\"]", line) for line in metadata.requires("quorate") or ())
        return [match[1] for match in matches if match]
    return []
