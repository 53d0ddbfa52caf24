"""Reads secrets from files, and has them masked in all messages.

The secret is the first line of its file, without the line ending and without a byte order mark.
"""

from __future__ import annotations

import stat
from functools import lru_cache, partial
from pathlib import Path

from agent.toolkit.decoding import decode
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.files import open_nonblocking
from agent.toolkit.reloading_files import ReloadingFile
from agent.toolkit.security.masking import remember
from agent.toolkit.text import size_text

MAX_SECRET_BYTES = 16384


def read_secret(file: Path, *, trim: bool = False) -> str:
    """Return the secret in the file's first line, stripping surrounding whitespace only if `trim` is set.

    Raises ConfigurationError with a message that names the file.
    """
    try:
        with open(file, "rb", opener=open_nonblocking) as stream:
            content = stream.read(MAX_SECRET_BYTES + 8)
    except OSError as error:
        raise ConfigurationError((f"cannot read {file}: {error.strerror or 'unknown error'}",)) from None
    line = decode(content, "replace").partition("\n")[0]
    if len(line.encode()) > MAX_SECRET_BYTES:
        raise ConfigurationError((f"{file}: the first line is longer than {size_text(MAX_SECRET_BYTES)}; expected only the secret",))
    secret = line.strip() if trim else line
    if line.count("\ufffd") > content.count("\ufffd".encode()) or "\0" in secret:
        raise ConfigurationError((f"{file}: invalid UTF-8 text; save the file as UTF-8",))
    if not secret:
        raise ConfigurationError((f"{file}: the first line is empty; expected the secret",))
    remember(file, (secret,))
    return secret


def current_secret(file: Path, *, trim: bool = False, grants_access: bool = False) -> str:
    """Return the secret like `read_secret`, but read the file again only if `stat` shows that it has changed.

    If the file becomes unusable, the last secret that was read is returned, unless it is one that clients must present (`grants_access`).
    """
    return _reloading_secret(file, trim, grants_access).get()


@lru_cache(maxsize=4096)
def _reloading_secret(file: Path, trim: bool, grants_access: bool) -> ReloadingFile[str]:
    return ReloadingFile((file,), partial(read_secret, file, trim=trim), grants_access=grants_access)


def read_private_file(file: Path, max_bytes: int, size_hint: str) -> str:
    """Return the text of a file that holds several secrets. Raises ConfigurationError if all users can access it."""
    warning = permission_warning(file)
    if warning is not None:
        raise ConfigurationError((warning,))
    return read_small_file(file, max_bytes, size_hint)


def read_small_file(file: Path, max_bytes: int, size_hint: str) -> str:
    """Return the file's text. Raises ConfigurationError with one line, which ends with `size_hint` if the file exceeds `max_bytes`."""
    try:
        with open(file, "rb", opener=open_nonblocking) as stream:
            content = stream.read(max_bytes + 1)
    except OSError as error:
        raise ConfigurationError((f"cannot read {file}: {error.strerror or 'unknown error'}",)) from None
    if len(content) > max_bytes:
        raise ConfigurationError((f"{file}: the file is larger than {size_text(max_bytes)}; {size_hint}",))
    try:
        return decode(content)
    except UnicodeDecodeError:
        raise ConfigurationError((f"{file}: invalid UTF-8",)) from None


def permission_warning(file: Path) -> str | None:
    """Return a warning if users other than the owner and group can access the file. Return None if not, or if its mode is unknown."""
    try:
        mode = stat.S_IMODE(file.stat().st_mode)
    except OSError:
        return None
    return f"{file} is accessible to all users (mode {mode:04o}); change its mode to 0600 or 0640" if mode & 0o007 else None
