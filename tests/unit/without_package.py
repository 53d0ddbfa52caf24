"""Runs code as if a package were not installed. A lazy import is resolved only once, so that takes a new interpreter."""

import subprocess
import sys
from pathlib import Path

from tests.polling import WAIT_LIMIT_S


def call_without(package, function, *arguments):
    """Call a function of a test module, and fail if it does."""
    file = function.__code__.co_filename
    script = f"import runpy, sys; sys.modules[{package!r}] = None; runpy.run_path({file!r})[{function.__name__!r}](*{arguments!r})"
    result = subprocess.run(
        [sys.executable, "-c", script], check=False, capture_output=True, text=True, cwd=Path(__file__).parents[2], timeout=WAIT_LIMIT_S
    )
    assert result.returncode == 0, result.stderr
