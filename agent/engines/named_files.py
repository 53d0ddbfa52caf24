"""Reduces a file that a setting names to what members compare. Pure.

Only certificates, revocation lists and user name maps are digested. A private key or a comment in the same file is not.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable

from agent.decision.view import NamedFile

MAX_FILE_BYTES = 1 << 20
MAX_ENTRIES = 20
_PUBLIC_BLOCK = re.compile(r"-----BEGIN (?:(?:TRUSTED )?CERTIFICATE|X509 CRL)-----([^-]*)-----END ")


def pem_file(setting: str, text: str, *, admits_clients: bool) -> NamedFile:
    blocks = ("".join(block.split()) for block in _PUBLIC_BLOCK.findall(text))
    return named_file(setting, enumerate(blocks, 1), admits_clients=admits_clients)


def named_file(setting: str, entries: Iterable[tuple[int, str]], *, admits_clients: bool) -> NamedFile:
    numbers = {_digest(text): number for number, text in entries}
    if len(numbers) > MAX_ENTRIES:
        return NamedFile(setting, ((0, _digest("".join(sorted(numbers)))),))
    return NamedFile(setting, tuple((number, digest) for digest, number in numbers.items()), admits_clients)


def _digest(text: str) -> str:
    return hashlib.blake2s(text.encode(), digest_size=4).hexdigest()
