"""Turns the bytes of a user's file, or of an HTTP body, into text."""

from __future__ import annotations

import io

import webencodings


def decode(content: bytes, errors: str = "strict", *, charset: str = "utf-8", newline: str | None = None) -> str:
    """Decode as browsers do: a byte order mark of UTF-8 or UTF-16 overrides `charset`, and is removed.

    `errors` and `newline` are as for `open`, so each line ends with a line feed unless `newline` is empty. Raises UnicodeDecodeError.
    """
    return io.StringIO(webencodings.decode(content, charset, errors)[0], newline).read()
