"""Finds the run-time changes of a Redis primary that a standby lacks, and that a switchover would therefore take from the clients. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from agent.decision.view import Inventory, RedisAccess
from agent.reporting.differences import Pair, different_users
from agent.reporting.inventories import differing_settings


def unshared_changes(leader: str, changed: Collection[str], names: Collection[str], members: Mapping[str, Inventory]) -> Iterator[str]:
    """Yield each difference from the members `names` that concerns an item which has `changed` on the leader since its start.

    Other differences come from the members' files, and are left to the operator. What cannot be compared counts as a difference.
    """
    if not changed:
        return
    if unreported := [name for name in names if name not in members]:
        yield f"{', '.join(unreported)} has not reported its settings"
        return
    primary = members[leader]
    for name in (name for name in names if name != leader):
        yield from _settings(leader, name, changed, primary, members[name])
        yield from _access(leader, name, changed, primary.redis or RedisAccess(), members[name].redis or RedisAccess())


def _settings(leader: str, name: str, changed: Collection[str], primary: Inventory, standby: Inventory) -> Iterator[str]:
    if primary.settings_digest and primary.settings_digest == standby.settings_digest:
        return
    if primary.settings is None or standby.settings is None:
        yield f"the settings of {leader} and {name} cannot be compared"
    for setting, values in differing_settings({leader: primary, name: standby}).items():
        if setting in changed:
            yield f"{setting} is {values[leader]} on {leader} and {values[name]} on {name}"


def _access(leader: str, name: str, changed: Collection[str], primary: RedisAccess, standby: RedisAccess) -> Iterator[str]:
    if any(item.startswith("user ") for item in changed):
        if not primary.digest or not standby.digest:
            yield f"the ACL users of {leader} and {name} cannot be compared"
        else:
            yield from (entry.sentence for entry in different_users(Pair(leader, Inventory(redis=primary), name, Inventory(redis=standby))))
    on_standby = {module.partition(" ")[0] for module in standby.modules or ()}
    for module in sorted({module.partition(" ")[0] for module in primary.modules or ()} - on_standby):
        if f"module {module}" in changed:
            yield f"{name} lacks the module {module}"
