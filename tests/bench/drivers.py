"""Selects the driver and the environment for a contender. Programs are looked up here, so the drivers contain no paths."""

from __future__ import annotations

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
from tests.bench.scene import LEADER, Scene
from tests.bench.sentinel import Sentinel
from tests.install import needs
from tests.lab.network import LabFailed

OTHER = "h2"
"""The host of Consul's leader, unless the fault requires that to be the primary's host."""


def driver_of(contender: Contender, fault: Fault) -> Driver:
    """Return the contender's driver with its hosts created. Raise LabFailed if a program is missing."""
    consul_leader = LEADER if fault is Fault.HOST_DEAD_CONSUL_LEADER else OTHER
    match contender.settings:
        case QuorateSettings() as settings:
            return Quorate(contender, settings, consul_leader)
        case PatroniSettings() as settings:
            program = _find("Patroni")
            return Patroni(_with_consul(consul_leader, contender.consul), settings, program, is_sync=contender.is_sync)
        case RepmgrSettings() as settings:
            return Repmgr(Scene(POSTGRES_BIN), settings)
        case SentinelSettings() as settings:
            return Sentinel(settings)
        case KeepalivedSettings() as settings:
            return Keepalived(settings, _find("keepalived"))


def _find(name: str) -> Path:
    if (program := needs.find(name)) is None:
        raise LabFailed(f"{name} is not installed")
    return program


def _with_consul(leader: str, settings: ConsulSettings) -> Scene:
    scene = Scene(POSTGRES_BIN)
    try:
        scene.start_consul(_find("Consul"), leader, settings)
    except BaseException:
        scene.close()
        raise
    return scene
