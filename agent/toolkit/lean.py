"""Keeps libraries from doing work at import time that quorate does not need, to save memory and to shorten the agent's start.

The agent runs next to a database on every host. This must never change the library features that quorate does use.
"""

from __future__ import annotations

import dataclasses
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import cast


@contextmanager
def without(library: str) -> Iterator[None]:
    """Within this, an import of `library` fails as if it were not installed; afterwards it works. One that is imported already stays."""
    if library in sys.modules:
        yield
        return
    sys.modules[library] = cast("ModuleType", None)  # how Python itself says: do not look for it
    try:
        yield
    finally:
        del sys.modules[library]


@contextmanager
def lazy_dataclass_methods() -> Iterator[None]:
    """Dataclasses that are defined within this compile their generated methods, except `__init__`, at the first call.

    Python 3.11 and 3.12 compile up to six methods for each class, one by one, which takes a sixth of the agent's start although few of
    them are ever called. Later versions compile them together and lack the private function that is wrapped here, so nothing changes there.
    """
    create = getattr(dataclasses, "_create_fn", None)
    if create is None:
        yield
        return

    def create_lazily(name: str, *source: object, **options: object) -> object:
        if name == "__init__":  # its signature is inspected
            return create(name, *source, **options)
        compiled: Callable[..., object] | None = None

        def method(*arguments: object) -> object:
            nonlocal compiled
            compiled = compiled or create(name, *source, **options)
            return compiled(*arguments)

        method.__name__ = name
        return method

    vars(dataclasses)["_create_fn"] = create_lazily
    try:
        yield
    finally:
        vars(dataclasses)["_create_fn"] = create
