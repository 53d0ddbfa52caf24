import errno
import ssl

from agent.toolkit.text import as_suffix, clean, reason_of


def test_clean_returns_one_bounded_printable_line() -> None:
    assert clean("  no\x1b[2J\nright ") == "no [2J right"
    assert clean("x" * 1000, 10) == "x" * 9 + "\u2026"
    assert [as_suffix(text) for text in ("no\n", "\n")] == [": no", ""]


def test_reason_of_uses_the_operating_systems_error_message() -> None:
    assert reason_of(OSError(errno.ECONNREFUSED, "Connect call failed")) == "Connection refused"
    assert reason_of(ssl.SSLCertVerificationError(1, "certificate verify failed")) == "certificate verify failed"
    assert [reason_of(error) for error in (OSError(0, "a\nsentence"), TimeoutError())] == ["a sentence", "TimeoutError"]
