import pytest

from agent.decision.view import Branch, ServiceState
from tests.simulator.postgres import Database, WalSender
from tests.unit.simulator.worlds import healthy_world, world_of


def new_database(host: str = "h1") -> Database:
    return world_of().hosts[host].database


def test_server_starts_as_a_standby_if_sealed_and_otherwise_in_its_last_role() -> None:
    database = new_database()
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


def test_promotion_starts_a_new_timeline_at_the_end_of_the_old_one() -> None:
    database = new_database()
    database.log = [0, 1, 2]
    database.become_primary(2)
    assert (database.timeline, database.history) == (2, (Branch(1, 3),))


def test_standby_that_is_past_the_branch_point_is_rejected() -> None:
    primary = new_database("h1")
    standby = new_database("h2")
    primary.log = [0, 1, 2]
    primary.become_primary(2)
    standby.log = [0, 1]
    assert primary.accepts_standby(standby)
    standby.log = [0, 1, 2, 3]
    assert not primary.accepts_standby(standby)
    assert not standby.is_prefix_of(primary)
    standby.copy_from(primary)
    assert standby.is_prefix_of(primary)


def test_commit_waits_for_all_synchronous_standbys() -> None:
    database = new_database()
    database.log = [0, 1, 2, 3]
    assert database.acknowledgeable_lsn() == 4
    database.sync_names = ("h2", "h3")
    database.acknowledged_lsn = 1
    assert database.acknowledgeable_lsn() == 1
    database.senders = {"h2": WalSender(1, "", 3, 0.0), "h3": WalSender(2, "", 2, 0.0)}
    assert database.acknowledgeable_lsn() == 2


@pytest.mark.extended
def test_streaming_standbys_receive_the_primarys_writes() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    before = leader.database.lsn
    world.run_until(world.now_s + 2.0)
    assert leader.database.lsn > before + 15
    assert all(host.database.lsn > before for host in world.members)
    assert leader.database.acknowledged_lsn > before


@pytest.mark.extended
def test_no_commit_is_acknowledged_while_the_synchronous_standbys_are_partitioned() -> None:
    world = healthy_world()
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


@pytest.mark.extended
def test_full_disk_accepts_no_writes() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    leader.database.is_full = True
    before = leader.database.lsn
    world.run_until(world.now_s + 1.0)
    assert leader.database.lsn == before
