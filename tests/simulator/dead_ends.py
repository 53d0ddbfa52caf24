"""The states from which the rules cannot continue by design, so that a run may end with an operator's `failover` or `recover`."""

from agent.decision.lease import lease_key
from tests.simulator.plan import GROUP
from tests.simulator.redis import RedisServer
from tests.simulator.world import World


def check_needs_operator(world: World) -> bool:
    """Return whether the rules cannot continue by design, and set `needs_operator` if so.

    That is the case if the lease key is gone and no holder is left to recreate it, if no member has any data, if restored disks have
    left no eligible member with all acknowledged writes, or if only members that cannot be elected have the data.
    """
    is_blank = all(host.database.is_blank for host in world.members)
    is_destroyed = any(host.was_restored for host in world.members) and not world.invariants.has_complete_candidate()
    is_key_missing = lease_key(GROUP) not in world.consul.store.entries
    is_data_only_on_ineligible = _is_only_in_the_standby_site(world) or _chosen_member_lost_data(world) or _is_only_beyond_the_fork(world)
    is_destroyed = is_destroyed or _is_only_in_an_unusable_file(world) or _may_lack_confirmed_writes(world)
    is_destroyed = is_destroyed or _complete_server_has_a_damaged_file(world)
    world.needs_operator = world.needs_operator or is_blank or is_destroyed or is_key_missing or is_data_only_on_ineligible
    return world.needs_operator


def _may_lack_confirmed_writes(world: World) -> bool:
    """Return whether, with `sync` for Redis, a member cannot report for good, or all have less than the last primary began with."""
    record = world.lease()
    newest = None if record is None else record.newest_promotion
    if newest is None or not world.plan.spec.keeps_confirmed_writes:
        return False
    servers = [host.database for host in world.members if isinstance(host.database, RedisServer)]
    is_missing = any(server.host.is_lost or server.is_unloadable for server in servers)
    return is_missing or all(server.known_position.lsn < newest.switch_lsn for server in servers)


def _complete_server_has_a_damaged_file(world: World) -> bool:
    """Return whether every complete Redis has restarted, and one cannot load the file that may alone have the last writes."""
    record = world.lease()
    if record is None or not record.holds_replies:
        return False
    runs = {(server.node, server.run_id) for server in record.complete_servers or ()}
    servers = {name: world.hosts[name].database for name in (record.holder, *(record.sync_set or ()), *record.had_all)}
    is_running = any((name, str(server.generation)) in runs for name, server in servers.items())
    return not is_running and any(isinstance(server, RedisServer) and server.is_unloadable for server in servers.values())


def _is_only_in_an_unusable_file(world: World) -> bool:
    """Return whether the last leader's append-only file is unusable, and every other Redis has diverged or is too far behind."""
    record = world.lease()
    servers = {host.name: host.database for host in world.members if isinstance(host.database, RedisServer)}
    if record is None or record.wrote_to is None or record.holder not in servers or not _has_unusable_file(servers[record.holder]):
        return False
    required_lsn = max(record.wrote_to.lsn - world.plan.spec.max_lag_bytes, record.required.lsn if record.required else 0)
    usable = (server for server in servers.values() if not _has_unusable_file(server))
    return all(server.known_position.lsn < required_lsn or server.has_diverged_from(record.promotions) for server in usable)


def _has_unusable_file(server: RedisServer) -> bool:
    """Return whether the append-only file is damaged, or cannot be told from an old backup because no recorded position matches it."""
    return server.is_unloadable or (server.is_reloaded and server.recorded_position is None)


def _is_only_beyond_the_fork(world: World) -> bool:
    """Return whether every Redis that still has data has diverged from the last primary's timeline.

    This happens if the members on that timeline lost their data, and the others have writes past a promotion that they did not follow.
    """
    record = world.lease()
    if record is None:
        return False
    with_data = [host.database for host in world.members if not host.database.is_blank]
    return all(isinstance(database, RedisServer) and database.has_diverged_from(record.promotions) for database in with_data)


def _chosen_member_lost_data(world: World) -> bool:
    """Return whether the member that an operator chose restarted before its promotion, with less data than the plan showed."""
    record = world.lease()
    if record is None or not record.overrides:
        return False
    last = record.overrides[-1]
    if last.node != record.holder:
        return False
    was_promoted = any(promotion.epoch >= last.epoch and not promotion.is_reserved for promotion in record.promotions)
    return not was_promoted and world.hosts[last.node].database.position < last.position


def _is_only_in_the_standby_site(world: World) -> bool:
    """Return whether every Redis in the active site has a damaged file, or has restarted with less data than a member of the other site."""
    servers = [host.database for host in world.members if isinstance(host.database, RedisServer) and not host.database.is_unloadable]
    active = [server for server in servers if world.consuls.get(server.host.site, world.consul) is world.consul]
    return bool(servers) and all(server.position < max(other.position for other in servers) for server in active)
