import pytest

from actions.base import ActionTooLate
from actions.port import PortExpired, PortFilterState
from tests.unit.simulator.worlds import world_of


def test_port_closes_when_its_lease_expires() -> None:
    world = world_of()
    port = world.hosts["h1"].port
    port.close()
    assert not port.admits_clients
    port.open_for(2000)
    assert port.read().state is PortFilterState.LEASED
    world.run_until(1.9)
    assert port.admits_clients
    world.run_until(2.1)
    assert not port.admits_clients
    assert port.read().state is PortFilterState.CLOSED


def test_expired_port_lease_cannot_be_renewed() -> None:
    world = world_of()
    port = world.hosts["h1"].port
    port.open_for(1000)
    world.run_until(1.5)
    with pytest.raises(PortExpired):
        port.renew(1000)
    assert not port.admits_clients


def test_port_cannot_be_opened_for_zero_time_but_can_be_opened_permanently() -> None:
    port = world_of().hosts["h1"].port
    with pytest.raises(ActionTooLate):
        port.open_for(0)
    port.open_permanently()
    assert port.read().state is PortFilterState.PERMANENT
    port.uninstall()
    assert port.read().state is PortFilterState.MISSING
    assert port.admits_clients, "without a filter all clients are admitted"


def test_vip_lifetime_is_rounded_up_to_whole_seconds() -> None:
    world = world_of()
    address = world.hosts["h1"].vip
    address.assign(1.2)
    world.run_until(1.9)
    assert address.is_assigned
    world.run_until(2.1)
    assert not address.is_assigned
    address.assign(None)
    world.run_until(500.0)
    assert address.is_assigned
    address.remove()
    assert not address.is_assigned
