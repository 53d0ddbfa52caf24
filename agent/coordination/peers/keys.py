"""The peer keys with which agents authenticate each other (`api.peer_key_file`). One key per line; the first signs, all are accepted.

A key that is removed from the file is accepted for KEY_GRACE_S longer, so that the only key can be replaced on one node after another. An
unusable file counts as the removal of all keys. A restarted agent knows only the file. Keys never appear in a message, a log or a repr.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Protocol

from agent.toolkit.clock import Clock
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.reloading_files import ReloadingFile
from agent.toolkit.security.masking import remember
from agent.toolkit.security.secrets import MAX_SECRET_BYTES, read_private_file

MIN_KEY_LENGTH = 32
"""In characters. `openssl rand -hex 32` generates 64."""


KEY_GRACE_S = 3600.0
"""How long a key is still accepted after the change of the file that removed it."""


class AcceptedKeys(Protocol):
    """The peer keys that are currently accepted."""

    @property
    def keys(self) -> tuple[bytes, ...]:
        """All accepted keys, the signing key first."""

    @property
    def signing_key(self) -> bytes:
        """The signing key."""


@dataclass(frozen=True, slots=True, repr=False)
class PeerKeys:
    """All keys of the file, in its order."""

    keys: tuple[bytes, ...]

    @property
    def signing_key(self) -> bytes:
        return self.keys[0]


def load_peer_keys(file: Path) -> PeerKeys:
    """Return the keys in the file, skipping blank lines and `#` comments. Raises ConfigurationError with a single line."""
    lines = [line.strip() for line in read_private_file(file, MAX_SECRET_BYTES, "expected peer keys").splitlines()]
    keys = tuple(line for line in lines if line and not line.startswith("#"))
    if not keys:
        raise ConfigurationError((f"{file} contains no key; generate one with `openssl rand -hex 32`",))
    short_line_number = next((number for number, line in enumerate(lines, start=1) if line in keys and len(line) < MIN_KEY_LENGTH), None)
    if short_line_number is not None:
        raise ConfigurationError(
            (f"{file}:{short_line_number}: expected at least {MIN_KEY_LENGTH} characters; generate a key with `openssl rand -hex 32`",)
        )
    remember(file, keys)
    return PeerKeys(tuple(key.encode("utf-8") for key in keys))


class PeerKeyFile:
    """The keys in a file that is reloaded when it changes. Without any, the only key is a random one that no peer has."""

    def __init__(self, file: Path, clock: Clock) -> None:
        self._file = ReloadingFile((file,), partial(load_peer_keys, file), PeerKeys(()), grants_access=True)
        self._random_key = (clock.nonce() + clock.nonce()).encode()
        self._path = file
        self._clock = clock
        self._current = self._file.get().keys
        self._removed_at: dict[bytes, Instant] = {}

    @property
    def keys(self) -> tuple[bytes, ...]:
        """Return the keys in the file, followed by those that were removed from it within KEY_GRACE_S."""
        now = self._clock.now()
        current = self._file.get().keys
        if current != self._current:
            self._removed_at = dict.fromkeys(self._current, now.after(-self._age_s())) | {
                key: removed_at for key, removed_at in self._removed_at.items() if key not in self._current
            }  # the last signing key comes first
        self._current = current
        self._removed_at = {
            key: removed_at for key, removed_at in self._removed_at.items() if observer_elapsed_s(removed_at, now) < KEY_GRACE_S
        }
        return (*current, *(key for key in self._removed_at if key not in current)) or (self._random_key,)

    @property
    def signing_key(self) -> bytes:
        return self.keys[0]

    def _age_s(self) -> float:
        """Return the time since the file or its link changed. The file is read only for a request, which may come months later."""
        try:
            changed_wall_s = max(self._path.stat().st_ctime, self._path.lstat().st_ctime)
        except OSError:
            return 0.0
        return max(0.0, self._clock.wall_s() - changed_wall_s)
