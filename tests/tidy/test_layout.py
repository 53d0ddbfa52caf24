"""No large file is committed."""

from __future__ import annotations

from tests.tidy import code

LARGEST_BYTES = 1_000_000


def test_nothing_big() -> None:
    sizes = {path: (code.ROOT / path).stat().st_size for path in code.files() if (code.ROOT / path).exists()}
    code.want_none(f"{path}: {size} bytes; {LARGEST_BYTES} at most" for path, size in sizes.items() if size > LARGEST_BYTES)
