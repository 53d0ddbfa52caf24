"""Saves memory by keeping a library from importing an optional dependency that quorate does not use.

The agent runs next to a database on every host. This must never change the library features that quorate does use.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import cast


@contextmanager
def blocked_import(library: str) -> Iterator[None]:
    """Make an import of `library` fail within the block, as if it were not installed. Has no effect if it is already imported."""
    if library in sys.modules:
        yield
        return
    sys.modules[library] = cast("ModuleType", None)  # None in sys.modules makes the import raise ImportError
    try:
        yield
    finally:
        del sys.modules[library]
