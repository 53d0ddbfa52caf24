"""Server settings in the form in which members compare them. Pure. Reported only; no rule reads them.

A heartbeat carries one digest. The settings themselves are added only while the digests differ.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import replace

from agent.decision.view import Inventory, MemberView

MAX_SETTINGS = 100
DIGEST_PREFIX = "#"
"""The prefix of a digest that replaces a text value."""


def conceal(value: str) -> str:
    """Return a digest that is long enough to show a difference, and too short to identify a secret in the value."""
    return DIGEST_PREFIX + hashlib.blake2s(value.encode(), digest_size=2).hexdigest()


def with_settings(inventory: Inventory, settings: Mapping[str, str]) -> Inventory:
    """Return the inventory with these settings and their digest. The caller must `conceal` any value that may contain a secret."""
    sorted_settings = tuple(sorted(settings.items()))
    digest = hashlib.blake2s(repr(sorted_settings).encode(), digest_size=4).hexdigest()
    return replace(inventory, settings_digest=digest, settings=sorted_settings if len(sorted_settings) <= MAX_SETTINGS else None)


def for_heartbeat(inventory: Inventory | None, members: Iterable[MemberView]) -> Inventory | None:
    """Return the inventory to publish in a heartbeat, leaving out the full lists of settings and Redis users where possible.

    A list is included only if another member reports a different digest, so that the difference can be named.
    """
    if inventory is None:
        return None
    others = [member.inventory for member in members if member.inventory is not None]
    if inventory.redis is not None and all(other.redis is None or other.redis.digest in ("", inventory.redis.digest) for other in others):
        inventory = replace(inventory, redis=replace(inventory.redis, users=None))
    digests = {other.settings_digest for other in others}
    return inventory if digests - {"", inventory.settings_digest} else replace(inventory, settings=None)
