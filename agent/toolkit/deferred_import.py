"""Keeps a library from loading a part that quorate never uses."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator


@contextlib.contextmanager
def deferring(module: str) -> Iterator[None]:
    """Within this context, make the imports of `module` lazy. It is still loaded if it is used."""
    mode = sys.get_lazy_imports()
    previous_filter = sys.get_lazy_imports_filter()
    sys.set_lazy_imports_filter(lambda _importer, imported, _names: imported == module)
    sys.set_lazy_imports("all")
    try:
        yield
    finally:
        sys.set_lazy_imports(mode)
        sys.set_lazy_imports_filter(previous_filter)
