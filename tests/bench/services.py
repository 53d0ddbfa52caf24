"""The services that the benchmark fails over. Each has its own contenders and its own table."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Service:
    """`engine` is quorate's and the lab's name for it, and `part` its name in tests/install/needs.py."""

    name: str
    title: str
    engine: str
    part: str
    behind_vip: bool = False
    """If true, there are two stateless members, a VIP and a witness. Otherwise there are three members, which the client tries in turn."""


POSTGRES = Service("postgres", "Postgres", "postgres", "repmgr")
"""Every tool runs the same Postgres, which is the one that repmgr is installed with."""
REDIS = Service("redis", "Redis", "redis", "Redis")
PROXY_PAIR = Service("vip", "VIP for two proxies", "service", "Traefik", behind_vip=True)
SERVICES = (POSTGRES, REDIS, PROXY_PAIR)
