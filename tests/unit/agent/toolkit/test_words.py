from __future__ import annotations

import errno
import ssl

from agent.toolkit.words import as_suffix, clean, reason_of


def test_what_was_said_is_one_bounded_printable_line() -> None:
    assert clean("  no\x1b[2J\nright ") == "no [2J right"
    assert clean("x" * 1000, 10) == "x" * 9 + "\u2026"
    assert [as_suffix(said) for said in ("no\n", "\n")] == [": no", ""]


def test_an_error_is_told_in_the_systems_words() -> None:
    assert reason_of(OSError(errno.ECONNREFUSED, "Connect call failed")) == "Connection refused"
    assert reason_of(ssl.SSLCertVerificationError(1, "certificate verify failed")) == "certificate verify failed"
    assert [reason_of(error) for error in (OSError(0, "a\nsentence"), TimeoutError())] == ["a sentence", "TimeoutError"]
