"""The tools that the benchmark compares, each with its default settings and with tuned ones. Only values; the drivers apply them.

Every class of settings has `period_s`, the interval of the tool's loop, over which the moment of the fault is spread, and `timeout_s`,
after which the tool regards an unresponsive primary as dead.
"""

import enum
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from tests.bench.faults import COMPARED_FAULTS, Fault
from tests.bench.services import POSTGRES, PROXY_PAIR, REDIS, Service


class Product(enum.Enum):
    """A program under test."""

    QUORATE = "quorate"
    PATRONI = "Patroni"
    REPMGR = "repmgrd"
    SENTINEL = "Sentinel"
    KEEPALIVED = "keepalived"
    FLOOR = "floor"
    NONE = "none"


@dataclass(frozen=True)
class ConsulSettings:
    """With `cleanup_dead_servers`, Consul removes a dead server and destroys the sessions of its host, which shortens Patroni's lease."""

    raft_multiplier: int = 5
    cleanup_dead_servers: bool = True

    def __str__(self) -> str:
        return f"`raft_multiplier` {self.raft_multiplier}, `cleanup_dead_servers` {'on' if self.cleanup_dead_servers else 'off'}"


@dataclass(frozen=True)
class PatroniSettings:
    """Patroni's dynamic settings. `session_checks` are the health checks of Consul that its session depends on."""

    ttl_s: int = 30
    loop_wait_s: int = 10
    retry_timeout_s: int = 10
    primary_start_timeout_s: int = 300
    session_checks: tuple[str, ...] = ()
    is_strict: bool = False
    """Whether no commit is acknowledged without a synchronous standby, as is the case for quorate's first commits after a switchover."""

    @property
    def period_s(self) -> float:
        return self.loop_wait_s

    @property
    def timeout_s(self) -> float:
        return self.ttl_s

    def __str__(self) -> str:
        return (
            f"`ttl` {self.ttl_s}, `loop_wait` {self.loop_wait_s}, `retry_timeout` {self.retry_timeout_s}, "
            f"`primary_start_timeout` {self.primary_start_timeout_s}, `consul.checks` {', '.join(self.session_checks) or 'none'}"
        )


@dataclass(frozen=True)
class RepmgrSettings:
    """repmgrd's settings."""

    monitor_interval_s: int = 2
    reconnect_attempts: int = 6
    reconnect_interval_s: int = 10

    @property
    def period_s(self) -> float:
        return self.monitor_interval_s

    @property
    def timeout_s(self) -> float:
        return self.monitor_interval_s + self.reconnect_attempts * self.reconnect_interval_s

    def __str__(self) -> str:
        return (
            f"`monitor_interval_secs` {self.monitor_interval_s}, `reconnect_attempts` {self.reconnect_attempts}, "
            f"`reconnect_interval` {self.reconnect_interval_s}"
        )


@dataclass(frozen=True)
class SentinelSettings:
    """Sentinel's settings."""

    down_after_ms: int = 30_000
    period_s = 1.0

    @property
    def timeout_s(self) -> float:
        return self.down_after_ms / 1000

    def __str__(self) -> str:
        return f"`down-after-milliseconds` {self.down_after_ms}"


@dataclass(frozen=True)
class KeepalivedSettings:
    """keepalived's settings. The interval of its script is in whole seconds."""

    advert_int_s: float = 1.0
    check_interval_s: int = 1

    @property
    def period_s(self) -> float:
        return self.check_interval_s

    @property
    def timeout_s(self) -> float:
        return 3 * self.advert_int_s

    def __str__(self) -> str:
        return f"`advert_int` {self.advert_int_s:g}, the script's `interval` {self.check_interval_s}"


@dataclass(frozen=True)
class CheckSettings:
    """quorate's health check of a proxy."""

    every_ms: int = 5000
    timeout_ms: int = 2000
    fall: int = 3


@dataclass(frozen=True)
class QuorateSettings:
    """quorate's lease, and for a proxy its health check."""

    ttl_ms: int = 5000
    renew_ms: int = 1000
    fence_budget_ms: int = 500
    check: CheckSettings | None = None

    @property
    def period_s(self) -> float:
        return self.renew_ms / 1000

    @property
    def timeout_s(self) -> float:
        return self.ttl_ms / 1000

    def __str__(self) -> str:
        lease = f"`ttl` {_duration(self.ttl_ms)}, `renew` {_duration(self.renew_ms)}, `fence_budget` {_duration(self.fence_budget_ms)}"
        if self.check is None:
            return lease
        return f"{lease}, the check's `every` {_duration(self.check.every_ms)}, `fall` {self.check.fall}"


def _duration(milliseconds: int) -> str:
    return f"{milliseconds} ms" if milliseconds % 1000 else f"{milliseconds // 1000} s"


Settings = PatroniSettings | RepmgrSettings | SentinelSettings | KeepalivedSettings | QuorateSettings


@dataclass(frozen=True)
class Contender:
    """One row of a table. It is compared with quorate's row that is tuned or not, as it is."""

    product: Product
    service: Service
    settings: Settings
    is_tuned: bool
    is_sync: bool = False
    release: str = ""
    """With a busy database, the commit of quorate that runs instead of this checkout."""
    coordinator: Literal["consul", "etcd"] = "consul"
    """With a busy database, quorate's coordinator."""

    @property
    def name(self) -> str:
        """The contender's name on the command line and in the stored results, such as `patroni-tuned-sync`."""
        tool = self.product.value.lower() + (f"-{self.service.name}" if self.product in {Product.QUORATE, Product.NONE} else "")
        strict = "strict" if isinstance(self.settings, PatroniSettings) and self.settings.is_strict else ""
        parts = (tool, self.category.replace(", ", "-"), strict, self.release, self.coordinator.replace("consul", ""))
        return "-".join(filter(None, parts))

    @property
    def category(self) -> str:
        mode = "" if self.has_default_replication else ", sync" if self.is_sync else ", async"
        return ("tuned" if self.is_tuned else "defaults") + mode

    @property
    def has_default_replication(self) -> bool:
        """Only quorate's Postgres is synchronous by default."""
        return self.is_sync == (self.product is Product.QUORATE and self.service is POSTGRES)

    @property
    def durability_keys(self) -> dict[str, str]:
        """The keys that quorate's group needs for this replication."""
        return {} if self.has_default_replication and not self.release else {"durability": "sync" if self.is_sync else "async"}

    @property
    def consul(self) -> ConsulSettings:
        """The Consul settings: those that docs/install.md recommends for a tuned contender, and otherwise Consul's defaults."""
        return ConsulSettings(1, cleanup_dead_servers=False) if self.is_tuned else ConsulSettings()

    @property
    def uses_consul(self) -> bool:
        return self.product in {Product.QUORATE, Product.PATRONI}

    @property
    def faults(self) -> tuple[Fault, ...]:
        return tuple(fault for fault in COMPARED_FAULTS if self.uses_consul or fault is not Fault.HOST_DEAD_CONSUL_LEADER)

    def runs_alone(self, fault: Fault) -> bool:
        """Return whether this contender must run alone for this fault, because concurrent runs would distort its short timings."""
        if self.product is Product.QUORATE:
            return True
        if fault.is_about_safety:
            return self.settings.timeout_s < 1
        return self.settings.timeout_s < 5 or (self.is_tuned and fault is Fault.SERVICE_KILLED)


_SHORT_LEASE = QuorateSettings(2000, 400, 300)
_FASTEST_PATRONI = PatroniSettings(20, 1, 3, 0, session_checks=("serfHealth",))
_ALL = (
    Contender(Product.QUORATE, POSTGRES, QuorateSettings(), is_tuned=False, is_sync=True),
    Contender(Product.PATRONI, POSTGRES, PatroniSettings(), is_tuned=False),
    Contender(Product.REPMGR, POSTGRES, RepmgrSettings(), is_tuned=False),
    Contender(Product.PATRONI, POSTGRES, PatroniSettings(), is_tuned=False, is_sync=True),
    Contender(Product.QUORATE, POSTGRES, _SHORT_LEASE, is_tuned=True, is_sync=True),
    Contender(Product.PATRONI, POSTGRES, _FASTEST_PATRONI, is_tuned=True),
    Contender(Product.REPMGR, POSTGRES, RepmgrSettings(1, 1, 1), is_tuned=True),
    Contender(Product.PATRONI, POSTGRES, _FASTEST_PATRONI, is_tuned=True, is_sync=True),
    Contender(Product.QUORATE, REDIS, QuorateSettings(), is_tuned=False),
    Contender(Product.SENTINEL, REDIS, SentinelSettings(), is_tuned=False),
    Contender(Product.QUORATE, REDIS, _SHORT_LEASE, is_tuned=True),
    Contender(Product.SENTINEL, REDIS, SentinelSettings(1000), is_tuned=True),
    Contender(Product.QUORATE, PROXY_PAIR, QuorateSettings(check=CheckSettings()), is_tuned=False),
    Contender(Product.KEEPALIVED, PROXY_PAIR, KeepalivedSettings(), is_tuned=False),
    Contender(Product.QUORATE, PROXY_PAIR, QuorateSettings(500, 150, 100, CheckSettings(200, 300, 1)), is_tuned=True),
    Contender(Product.KEEPALIVED, PROXY_PAIR, KeepalivedSettings(0.1), is_tuned=True),
)
CONTENDERS: Mapping[str, Contender] = {contender.name: contender for contender in _ALL}
BUSY_CONTENDERS = tuple(CONTENDERS[name] for name in ("quorate-postgres-defaults", "patroni-defaults-sync", "patroni-tuned-sync"))
"""The columns of the comparison with a busy database, in which all have the recommended settings for Consul."""
SWITCHOVER_REFERENCES = (
    Contender(Product.FLOOR, POSTGRES, QuorateSettings(), is_tuned=False, is_sync=True),
    Contender(Product.PATRONI, POSTGRES, PatroniSettings(is_strict=True), is_tuned=False, is_sync=True),
)
"""Further contenders with a busy database, of which only the switchover is measured."""
TROUBLE_CONTENDERS = (
    *(
        Contender(Product.QUORATE, service, QuorateSettings(), is_tuned=False, is_sync=is_sync, coordinator=coordinator)
        for service in (POSTGRES, REDIS)
        for is_sync in (True, False)
        for coordinator in ("consul", "etcd")
    ),
    *(CONTENDERS[name] for name in ("patroni-defaults-sync", "patroni-defaults")),
    *(Contender(Product.NONE, service, QuorateSettings(), is_tuned=False) for service in (POSTGRES, REDIS)),
    Contender(Product.NONE, REDIS, QuorateSettings(), is_tuned=False, is_sync=True),
)
"""The contenders in trouble that passes by itself."""


def contenders_of(service: Service) -> list[Contender]:
    return [contender for contender in _ALL if contender.service is service]


def matching_quorate(peer: Contender) -> Contender:
    return next(
        contender
        for contender in contenders_of(peer.service)
        if contender.product is Product.QUORATE and contender.is_tuned == peer.is_tuned
    )
