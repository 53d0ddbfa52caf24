import pytest

from agent.toolkit.clients.redis_client import ErrorReply, InvalidReply
from checks.network import Reason
from checks.redis.client import Refused, Target, explain, parse_url


@pytest.mark.parametrize(
    ("url", "target"),
    [
        ("redis://h", Target("Redis at h:6379", "h")),
        ("redis://h:7/3", Target("Redis at h:7", "h", 7, db=3)),
        ("rediss://h/", Target("Redis at h:6379", "h", tls=True)),
        ("valkeys://h", Target("Redis at h:6379", "h", tls=True)),
        ("redis://[2001:db8::1]:7", Target("Redis at [2001:db8::1]:7", "2001:db8::1", 7)),
        ("unix:///run/redis.sock", Target("Redis at /run/redis.sock", "", socket="/run/redis.sock")),
    ],
)
def test_urls_are_parsed_into_targets(url: str, target: Target) -> None:
    assert parse_url(url) == target


@pytest.mark.parametrize(
    "url",
    ["", "h:1", "http://h", "redis://", "redis:///0", "redis://h/x", "redis://h:99999", "redis://h?a=b", "unix://h/x", "redis://[::1"],
)
def test_invalid_urls_are_refused(url: str) -> None:
    with pytest.raises(ValueError, match="expected a URL such as redis://"):
        parse_url(url)


@pytest.mark.parametrize("url", ["redis://me:secret@h", "redis://:secret@h"])
def test_url_with_credentials_is_refused_without_echoing_them(url: str) -> None:
    with pytest.raises(ValueError, match="without credentials") as caught:
        parse_url(url)
    assert "secret" not in str(caught.value)


@pytest.mark.parametrize(
    ("error", "reason", "message"),
    [
        (ErrorReply("LOADING Redis is loading the dataset in memory"), Reason.STARTING, "is loading its data"),
        (ErrorReply("NOAUTH Authentication required."), Reason.LOGIN, "requires a password"),
        (ErrorReply("WRONGPASS invalid username-password pair"), Reason.LOGIN, "wrong user or password"),
        (ErrorReply("READONLY You can't write against a read only replica."), Reason.READ_ONLY, "does not accept writes"),
        (ErrorReply("MISCONF Redis is configured to save RDB snapshots"), Reason.FAILED, "cannot save its data"),
        (ErrorReply("MOVED 3999 127.0.0.1:6381"), Reason.LOCAL, "another node"),
        (ErrorReply("DENIED Redis is running in protected mode"), Reason.LOGIN, "protected mode"),
        (ErrorReply("ERR max number of clients reached"), Reason.FULL, "has no free connection slots"),
        (ErrorReply("ERR DB index is out of range"), Reason.NO_DATABASE, "has no database with this number"),
        (ErrorReply("ERR what\nnow"), Reason.FAILED, "returned an error: ERR what now"),
    ],
)
def test_error_replies_are_mapped_to_reasons_and_messages(error: ErrorReply, reason: Reason, message: str) -> None:
    refusal = explain(error, "x")
    assert isinstance(refusal, Refused)
    assert refusal.failure.reason is reason
    assert refusal.failure.sentence.startswith("x ")
    assert message in refusal.failure.sentence


def test_invalid_reply_is_reported_as_garbage() -> None:
    assert explain(InvalidReply(), "x").failure.reason is Reason.GARBAGE


def test_lost_connection_is_reported_with_its_cause() -> None:
    assert explain(EOFError(), "x", " (why?)").failure.sentence == "x closed the connection unexpectedly (why?)"
    assert explain(ConnectionRefusedError(111, "refused"), "x").failure.reason is Reason.REFUSED
