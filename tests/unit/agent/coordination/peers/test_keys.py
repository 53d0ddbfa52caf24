from __future__ import annotations

from pathlib import Path

import pytest

from agent.coordination.peers.keys import KEY_GRACE_S, PeerKeyFile, load_peer_keys
from agent.toolkit.errors import ConfigurationError
from tests.unit.agent.stage import ShiftedClock

A = "a" * 64
B = "b" * 32


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "peer.key"
    path.touch(0o600)
    return path


def test_one_key_a_line_the_first_signs(file: Path) -> None:
    file.write_text(f"# of 2026\n{A}\n\n  {B}\r\n")
    keys = load_peer_keys(file)
    assert (keys.signing_key, keys.keys) == (A.encode(), (A.encode(), B.encode()))
    assert A not in repr(keys)


@pytest.mark.parametrize(
    ("content", "complaint"),
    [
        (b"", "contains no key"),
        (b"# nothing\n\n", "contains no key"),
        (b"secret\n", ":1: expected at least 32"),
        (A.encode() + b"\nsecret\n", ":2: expected at least 32"),
        (b"\xff" * 40, "UTF-8"),
        (b"x" * 20_000, "larger than"),
    ],
)
def test_what_is_no_key_is_one_line_that_does_not_show_it(file: Path, content: bytes, complaint: str) -> None:
    file.write_bytes(content)
    with pytest.raises(ConfigurationError, match=complaint) as caught:
        load_peer_keys(file)
    assert "secret" not in str(caught.value)
    assert len(caught.value.problems) == 1


def test_a_file_that_everybody_may_read_is_refused(file: Path) -> None:
    file.write_text(A)
    file.chmod(0o644)
    with pytest.raises(ConfigurationError, match="accessible to all users"):
        load_peer_keys(file)


def test_a_file_that_is_not_there(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="cannot read"):
        load_peer_keys(tmp_path / "none")


def test_a_changed_file_counts_at_once_and_the_old_key_for_a_while(file: Path) -> None:
    clock = ShiftedClock()
    file.write_text(A)
    keys = PeerKeyFile(file, clock)
    assert keys.keys == (A.encode(),)
    file.write_text(B)
    assert (keys.signing_key, keys.keys) == (B.encode(), (B.encode(), A.encode()))
    clock.shift_s = KEY_GRACE_S / 2
    file.write_text("half")
    assert keys.keys == (B.encode(), A.encode()), "a partly written key is ignored"
    file.write_text(A)
    assert keys.keys == (A.encode(), B.encode()), "the first key was restored"
    clock.shift_s = KEY_GRACE_S * 1.6
    assert keys.keys == (A.encode(),)
