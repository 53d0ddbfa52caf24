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
    return replace(inventory, settings_digest=digest, settings=sorted_settings)


def for_heartbeat(inventory: Inventory | None, members: Iterable[MemberView]) -> Inventory | None:
    """Return the inventory to publish in a heartbeat, leaving out the full lists of settings, rules and Redis users where possible.

    A list is included only if another member reports a different digest, so that the difference can be named.
    """
    if inventory is None:
        return None
    others = [member.inventory for member in members if member.inventory is not None]
    if inventory.redis is not None and all(other.redis is None or other.redis.digest in ("", inventory.redis.digest) for other in others):
        inventory = replace(inventory, redis=replace(inventory.redis, users=None))
    if inventory.rule_traits and all(rule_digests(other) == rule_digests(inventory) for other in others):
        inventory = replace(inventory, rule_traits=())
    is_needed = any(other.settings_digest not in ("", inventory.settings_digest) for other in others)
    if is_needed and len(inventory.settings or ()) <= MAX_SETTINGS:
        return inventory
    return replace(inventory, settings=None, declared_settings=(), usage=())


def with_lists_of(inventory: Inventory, earlier: Inventory) -> Inventory:
    """Restore the lists that a heartbeat has left out, as far as they are unchanged since `earlier`."""
    if inventory.settings is None and inventory.settings_digest == earlier.settings_digest:
        inventory = replace(inventory, settings=earlier.settings, declared_settings=earlier.declared_settings, usage=earlier.usage)
    if not inventory.rule_traits and inventory.access_rules == earlier.access_rules:
        inventory = replace(inventory, rule_traits=earlier.rule_traits)
    if inventory.redis and earlier.redis and inventory.redis.users is None and inventory.redis.digest == earlier.redis.digest:
        inventory = replace(inventory, redis=replace(inventory.redis, users=earlier.redis.users))
    return inventory


def rule_digests(inventory: Inventory) -> list[str]:
    return [digest for _, digest in inventory.access_rules]
