from pathlib import Path

import pytest

from agent.coordination.peers.keys import KEY_GRACE_S, PeerKeyFile, load_peer_keys
from agent.toolkit.errors import ConfigurationError
from tests.unit.agent.node_harness import ShiftedClock

KEY_A = "a" * 64
KEY_B = "b" * 32


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "peer.key"
    path.touch(0o600)
    return path


def test_file_has_one_key_per_line_and_the_first_is_the_signing_key(file: Path) -> None:
    file.write_text(f"# of 2026\n{KEY_A}\n\n  {KEY_B}\r\n")
    keys = load_peer_keys(file)
    assert (keys.signing_key, keys.keys) == (KEY_A.encode(), (KEY_A.encode(), KEY_B.encode()))
    assert KEY_A not in repr(keys)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "contains no key"),
        (b"# nothing\n\n", "contains no key"),
        (b"secret\n", ":1: expected at least 32"),
        (KEY_A.encode() + b"\nsecret\n", ":2: expected at least 32"),
        (b"\xff" * 40, "UTF-8"),
        (b"x" * 20_000, "larger than"),
    ],
)
def test_invalid_key_file_gives_one_error_that_hides_the_content(file: Path, content: bytes, message: str) -> None:
    file.write_bytes(content)
    with pytest.raises(ConfigurationError, match=message) as caught:
        load_peer_keys(file)
    assert "secret" not in str(caught.value)
    assert len(caught.value.problems) == 1


def test_world_readable_key_file_is_refused(file: Path) -> None:
    file.write_text(KEY_A)
    file.chmod(0o644)
    with pytest.raises(ConfigurationError, match="accessible to all users"):
        load_peer_keys(file)


def test_missing_key_file_is_a_configuration_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="cannot read"):
        load_peer_keys(tmp_path / "none")


def test_new_key_is_used_immediately_and_the_old_one_is_accepted_for_a_grace_period(file: Path) -> None:
    clock = ShiftedClock()
    file.write_text(KEY_A)
    keys = PeerKeyFile(file, clock)
    assert keys.keys == (KEY_A.encode(),)
    file.write_text(KEY_B)
    assert (keys.signing_key, keys.keys) == (KEY_B.encode(), (KEY_B.encode(), KEY_A.encode()))
    clock.shift_s = KEY_GRACE_S / 2
    file.write_text("half")
    assert keys.keys == (KEY_B.encode(), KEY_A.encode()), "a partly written key is ignored"
    file.write_text(KEY_A)
    assert keys.keys == (KEY_A.encode(), KEY_B.encode()), "the first key was restored"
    clock.shift_s = KEY_GRACE_S * 1.6
    assert keys.keys == (KEY_A.encode(),)


@pytest.mark.parametrize("is_noticed_within_the_hour", [False, True])
def test_the_grace_period_begins_when_the_file_changes_not_at_the_next_request(file: Path, *, is_noticed_within_the_hour: bool) -> None:
    clock = ShiftedClock()
    file.write_text(KEY_A)
    keys = PeerKeyFile(file, clock)
    file.write_text(KEY_B)
    if is_noticed_within_the_hour:
        clock.shift_s = KEY_GRACE_S * 0.9
        assert keys.keys == (KEY_B.encode(), KEY_A.encode())
    clock.shift_s = KEY_GRACE_S * 1.1
    assert keys.keys == (KEY_B.encode(),)


@pytest.mark.parametrize("spoil", [Path.unlink, lambda file: file.chmod(0o644), lambda file: file.write_text("")])
def test_key_of_an_unusable_file_is_accepted_only_for_the_grace_period(file: Path, spoil) -> None:
    clock = ShiftedClock()
    file.write_text(KEY_A)
    keys = PeerKeyFile(file, clock)
    file.write_text(KEY_B)
    assert keys.signing_key == KEY_B.encode()
    spoil(file)
    assert keys.keys == (KEY_B.encode(), KEY_A.encode())
    clock.shift_s = KEY_GRACE_S * 1.1
    assert {KEY_A.encode(), KEY_B.encode()}.isdisjoint(keys.keys)
    assert len(keys.signing_key) == 32
