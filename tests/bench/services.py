"""What is failed over in the bench: each service has its own contenders and its own table. Pure: values only.

A service's `engine` is quorate's word for it and the lab's: the lab makes it, asks it and judges it (tests/lab/engines).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class Service:
    """`part`: what tests/install/needs.py gets for it. `programs`: whose versions stand above its table, as machine.py knows them."""

    engine: str
    part: str
    programs: tuple[str, ...]
    behind_vip: bool = False
    """Two members that keep no rows, one address for both, and a witness; else three members, each asked on its own address."""

    @property
    def safety_heading(self) -> str:
        """What the columns about safety show."""
        return "duplicate VIP in s" if self.behind_vip else "split brain in s, rows lost"


POSTGRES = Service("postgres", "Postgres 15", ("Patroni", "repmgr", "Consul", "Postgres"))
REDIS = Service("redis", "Redis", ("Redis", "Consul"))
PROXY_PAIR = Service("service", "Traefik", ("keepalived", "Traefik", "Consul"), behind_vip=True)
SERVICES: Mapping[str, Service] = {service.engine: service for service in (POSTGRES, REDIS, PROXY_PAIR)}
