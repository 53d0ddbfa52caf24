from __future__ import annotations

from agent.decision.view import Branch, ServiceState
from agent.simulation.postgres import Database, WalSender
from tests.unit.agent.simulation.worlds import led_world, world_of


def a_database(host: str = "h1") -> Database:
    return world_of().hosts[host].database


def test_who_starts_it_finds_it_as_it_is_sealed() -> None:
    database = a_database()
    database.start()
    assert database.state is ServiceState.STANDBY
    database.become_primary(2)
    database.sealed = True
    database.kill()
    database.start()
    assert database.state is ServiceState.STANDBY
    database.kill()
    database.sealed = False
    database.start()
    assert database.state is ServiceState.PRIMARY


def test_a_promotion_begins_a_timeline_where_the_old_one_ends() -> None:
    database = a_database()
    database.log = [0, 1, 2]
    database.become_primary(2)
    assert (database.timeline, database.history) == (2, (Branch(1, 3),))


def test_a_standby_past_the_branch_is_not_let_in() -> None:
    primary = a_database("h1")
    standby = a_database("h2")
    primary.log = [0, 1, 2]
    primary.become_primary(2)
    standby.log = [0, 1]
    assert primary.accepts_standby(standby)
    standby.log = [0, 1, 2, 3]
    assert not primary.accepts_standby(standby)
    assert not standby.is_prefix_of(primary)
    standby.copy_from(primary)
    assert standby.is_prefix_of(primary)


def test_a_commit_waits_for_all_whom_it_should_wait_for() -> None:
    database = a_database()
    database.log = [0, 1, 2, 3]
    assert database.acknowledgeable_lsn() == 4
    database.sync_names = ("h2", "h3")
    database.acknowledged_lsn = 1
    assert database.acknowledgeable_lsn() == 1
    database.senders = {"h2": WalSender(1, "", 3, 0.0), "h3": WalSender(2, "", 2, 0.0)}
    assert database.acknowledgeable_lsn() == 2


def test_what_streams_gets_what_was_written() -> None:
    world = led_world()
    leader = world.primary()
    assert leader is not None
    before = leader.database.lsn
    world.run_until(world.now_s + 2.0)
    assert leader.database.lsn > before + 15
    assert all(host.database.lsn > before for host in world.members)
    assert leader.database.acknowledged_lsn > before


def test_over_a_cut_nobody_receives_and_in_sync_nothing_is_acknowledged() -> None:
    world = led_world()
    leader = world.primary()
    assert leader is not None
    names = leader.database.sync_names
    assert names
    for name in names:
        world.network.cut(leader.name, name)
        world.network.cut(name, leader.name)
    world.run_until(world.now_s + 0.5)
    acknowledged = leader.database.acknowledged_lsn
    world.run_until(world.now_s + 1.0)
    assert leader.database.acknowledged_lsn == acknowledged < leader.database.lsn
    assert not any(world.hosts[name].database.receiving for name in names)


def test_a_full_disk_takes_no_write() -> None:
    world = led_world()
    leader = world.primary()
    assert leader is not None
    leader.database.is_full = True
    before = leader.database.lsn
    world.run_until(world.now_s + 1.0)
    assert leader.database.lsn == before
