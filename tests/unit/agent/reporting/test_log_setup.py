import contextlib
import json
import logging
import os
import re
import subprocess
import sys
from collections.abc import Iterator

import pytest
import structlog

from agent.reporting import log_setup
from agent.reporting.log_setup import MAX_FIELDS, MAX_TEXT_LENGTH, LineWriter, configure_logging, sanitize
from agent.toolkit.security.masking import MASK, mask


class Pipe:
    """A pipe that a test reads log lines from."""

    def __init__(self) -> None:
        self.read_fd, self.write_fd = os.pipe()
        self.writer: LineWriter | None = None

    def lines(self) -> list[dict[str, object]]:
        assert self.writer is not None
        assert self.writer.flush(5)
        return [json.loads(line) for line in os.read(self.read_fd, 1 << 20).decode().splitlines()]


@pytest.fixture
def pipe() -> Iterator[Pipe]:
    created = Pipe()
    before = logging.root.handlers[:], logging.root.level
    configuration = structlog.get_config()
    yield created
    structlog.configure(**configuration)
    logging.root.handlers[:], logging.root.level = before
    for descriptor in (created.read_fd, created.write_fd):
        os.close(descriptor)


@pytest.fixture
def json_log(pipe: Pipe) -> Pipe:
    pipe.writer = configure_logging(pipe.write_fd)
    return pipe


def test_each_event_is_one_json_line(json_log: Pipe) -> None:
    log = structlog.get_logger()
    log.debug("too.little")
    log.info("lease.renewed", group="pg-main", epoch=3)
    (line,) = json_log.lines()
    assert (line["event"], line["level"], line["group"], line["epoch"]) == ("lease.renewed", "info", "pg-main", 3)
    assert str(line["timestamp"]).endswith("Z")


def test_logged_exception_has_its_traceback_without_secrets(json_log: Pipe) -> None:
    try:
        raise ValueError("password=hunter2 is wrong")
    except ValueError:
        structlog.get_logger().exception("request.failed")
    (line,) = json_log.lines()
    assert "test_log_setup.py" in str(line["exception"])
    assert "ValueError" in str(line["exception"])
    assert "hunter2" not in json.dumps(line)


def test_library_logging_goes_to_the_same_log(json_log: Pipe) -> None:
    logging.getLogger("asyncio").warning("slow: %s", "token=abcdef")
    logging.getLogger("asyncio").info("not worth a line")
    handler = next(h for h in logging.root.handlers if "log_setup" in type(h).__module__)  # pytest's own handler breaks on this one
    handler.handle(logging.LogRecord("asyncio", logging.ERROR, "", 0, "bad format %d", ("x",), None))
    first, second = json_log.lines()
    assert (first["event"], first["library"], first["level"]) == ("library.logged", "asyncio", "warning")
    assert first["sentence"] == f"slow: token={MASK}"
    assert "not formatted" in str(second["sentence"])


def test_terminal_log_is_plain_text_with_no_color_set(pipe: Pipe, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_setup, "_is_terminal", lambda _: True)
    monkeypatch.setenv("NO_COLOR", "1")
    writer = configure_logging(pipe.write_fd)
    structlog.get_logger().info("lease.taken", group="pg-main", sentence="a\x1b[31mb\nc")
    assert writer.flush(5)
    text = os.read(pipe.read_fd, 1 << 16).decode()
    assert "lease.taken" in text
    assert "\x1b" not in text
    assert text.count("\n") == 1


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("host=127.0.0.1 password=hunter2 user=q", f"host=127.0.0.1 password={MASK} user=q"),
        ("password = 'hun ter2' user=q", f"password = {MASK} user=q"),
        ("postgres://quorate:hunter2@192.0.2.1/db", f"postgres://quorate:{MASK}@192.0.2.1/db"),
        ("Authorization: Bearer abcdef0123456789", f"Authorization: Bearer {MASK}"),
        ('{"token": "abc"}', f'{{"token": "{MASK}"}}'),
        ("the password is missing", "the password is missing"),
        ("http://192.0.2.1:8500/v1", "http://192.0.2.1:8500/v1"),
    ],
)
def test_secrets_in_texts_are_hidden(text: str, expected: str) -> None:
    assert mask(text) == expected


def test_values_under_secret_keys_are_hidden_at_any_depth() -> None:
    assert sanitize({"login": {"password": "x", "token": 5, "user": "q"}, "dsn": "a", "password_file": "/etc/x", "secret": None}) == {
        "login": {"password": MASK, "token": MASK, "user": "q"},
        "dsn": MASK,
        "password_file": "/etc/x",
        "secret": None,
    }


def test_text_length_field_count_and_depth_are_bounded() -> None:
    assert len(str(sanitize("x" * 100_000))) < MAX_TEXT_LENGTH + 50
    bounded = sanitize({f"k{n}": 1 for n in range(1000)})
    assert isinstance(bounded, dict)
    assert len(bounded) == MAX_FIELDS
    deep: object = "x"
    for _ in range(100):
        deep = [deep]
    assert len(json.dumps(sanitize(deep))) < MAX_TEXT_LENGTH
    assert sanitize(["\r\n", object]) == ["\\x0d\\x0a", "<class 'object'>"]


def test_writer_drops_lines_instead_of_blocking_when_the_pipe_is_full(pipe: Pipe) -> None:
    writer = LineWriter(pipe.write_fd, limit=10)
    for _ in range(20):
        writer.write("x" * 50_000)  # a pipe holds 64 KiB, so the thread blocks on the second line and the queue fills after ten more
    assert not writer.flush(0.05)
    os.set_blocking(pipe.read_fd, False)
    output = b""
    while not writer.flush(0.01):
        with contextlib.suppress(BlockingIOError):
            output += os.read(pipe.read_fd, 1 << 20)
    with contextlib.suppress(BlockingIOError):
        output += os.read(pipe.read_fd, 1 << 20)
    assert re.search(rb'^{"event": "log.dropped", "level": "warning", "lines": \d+}$', output, re.MULTILINE)


def test_closed_reader_or_descriptor_does_not_break_the_writer() -> None:
    read_fd, write_fd = os.pipe()
    os.close(read_fd)
    writer = LineWriter(write_fd)
    writer.write("nobody hears this")
    assert writer.flush(5)
    os.close(write_fd)
    writer = LineWriter(write_fd)
    writer.write("nor this, into a closed descriptor")
    assert writer.flush(5)


def test_reused_descriptor_number_receives_no_log_lines() -> None:
    """Otherwise log lines would be sent to whichever connection gets that descriptor number next."""
    read_fd, write_fd = os.pipe()
    writer = LineWriter(write_fd)
    os.close(write_fd)
    other_read_fd, other_write_fd = os.pipe()
    assert write_fd in (other_read_fd, other_write_fd)
    writer.write("for the log alone")
    assert writer.flush(5)
    assert os.read(read_fd, 100) == b"for the log alone\n"
    os.set_blocking(other_read_fd, False)
    with pytest.raises(BlockingIOError):
        os.read(other_read_fd, 100)
    for descriptor in (read_fd, other_read_fd, other_write_fd):
        os.close(descriptor)


@pytest.mark.extended
def test_last_log_line_is_flushed_at_exit() -> None:
    program = "import structlog; from agent.reporting.log_setup import *; configure_logging(); structlog.get_logger().info('agent.stopped')"
    process = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=240, check=True)
    assert json.loads(process.stderr)["event"] == "agent.stopped"


@pytest.mark.extended
@pytest.mark.timeout(20)
def test_full_log_pipe_does_not_block_the_agent(pipe: Pipe) -> None:
    configure_logging(pipe.write_fd)
    for _ in range(3000):
        structlog.get_logger().info("check.changed", sentence="y" * 500)


@pytest.mark.parametrize(("level", "expected"), [("DEBUG", ["a.b", "c.d"]), ("", ["c.d"]), ("loud", ["log.level_ignored", "c.d"])])
def test_the_environment_turns_on_debug_lines(level: str, expected: list[str], pipe: Pipe, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_LOG_LEVEL", level)
    pipe.writer = configure_logging(pipe.write_fd)
    logging.getLogger("library").debug("may contain a secret")
    structlog.get_logger().debug("a.b")
    structlog.get_logger().info("c.d")
    assert [line["event"] for line in pipe.lines()] == expected
