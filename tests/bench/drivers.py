"""Selects the driver and the environment for a contender. Programs are looked up here, so the drivers contain no paths."""

from pathlib import Path

from tests.bench.contenders import (
    ConsulSettings,
    Contender,
    KeepalivedSettings,
    PatroniSettings,
    QuorateSettings,
    RepmgrSettings,
    SentinelSettings,
)
from tests.bench.driver import Driver
from tests.bench.faults import Fault
from tests.bench.keepalived import Keepalived
from tests.bench.parts import POSTGRES_BIN
from tests.bench.patroni import Patroni
from tests.bench.quorate import Quorate
from tests.bench.repmgr import Repmgr
from tests.bench.sentinel import Sentinel
from tests.bench.testbed import LEADER, Testbed
from tests.install import needs
from tests.lab.network import LabFailed

DEFAULT_CONSUL_LEADER = "h2"
"""The host of Consul's leader, unless the fault requires that to be the primary's host."""


def create_driver(contender: Contender, fault: Fault) -> Driver:
    """Return the contender's driver with its hosts created. Raise LabFailed if a program is missing."""
    consul_leader = LEADER if fault is Fault.HOST_DEAD_CONSUL_LEADER else DEFAULT_CONSUL_LEADER
    match contender.settings:
        case QuorateSettings() as settings:
            return Quorate(contender, settings, consul_leader)
        case PatroniSettings() as settings:
            program = _find("Patroni")
            return Patroni(_testbed_with_consul(consul_leader, contender.consul), settings, program, is_sync=contender.is_sync)
        case RepmgrSettings() as settings:
            return Repmgr(Testbed(POSTGRES_BIN), settings)
        case SentinelSettings() as settings:
            return Sentinel(settings)
        case KeepalivedSettings() as settings:
            return Keepalived(settings, _find("keepalived"))


def _find(name: str) -> Path:
    if (program := needs.find(name)) is None:
        raise LabFailed(f"{name} is not installed")
    return program


def _testbed_with_consul(leader: str, settings: ConsulSettings) -> Testbed:
    testbed = Testbed(POSTGRES_BIN)
    try:
        testbed.start_consul(_find("Consul"), leader, settings)
    except BaseException:
        testbed.close()
        raise
    return testbed
