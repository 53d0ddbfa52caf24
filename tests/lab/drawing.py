"""Generates the random rounds of the soak test. The same seed always gives the same rounds, whatever happens during the test.

A round injects one fault, or two overlapping ones, holds them for a while, and then heals everything. A host that is frozen for longer than
its lease is outside quorate's guarantees, so such "excused" rounds are generated only on request. The wall clock is not moved here; the
scenario clock_step covers that.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from tests.lab.steps import Fault, Step

TWO_AT_ONCE = 0.4
SECOND_AFTER_S = 3.0
HOLD_S = (1.0, 10.0)
SHORT_FREEZE_S = (0.3, 1.2)
LONG_FREEZE_S = (3.0, 12.0)
"""The soak test uses a 2 s lease. A freeze of the whole host is either shorter than that, or excused."""
POINTS = (
    *(("standby", f"PromoteService/{step}") for step in ("set_sync_names", "place_history", "promote", "seal")),
    ("standby", "StopReceiving/stop_receiving"),
    ("standby", "FollowLeader/follow"),
    ("leader", "StartService/start"),
    ("leader", "RejoinService/rewind"),
)
MEMBER = ("leader", "leader", "standby")
"""The leader is chosen twice as often, because its faults matter most."""

Written = dict[str, object]


@dataclass(frozen=True)
class Round:
    """One round of the soak test. The times of `steps` count from its start, and everything is healed after `hold_s`."""

    number: int
    steps: tuple[Step, ...]
    hold_s: float
    is_excused: bool = False

    @property
    def kinds(self) -> tuple[str, ...]:
        """The types of its faults, which the report counts."""
        return tuple(step.fault.value if step.fault is not None else "switchover" for step in self.steps)

    @property
    def name(self) -> str:
        """A description for the log."""
        return "; ".join(f"{step.name} at {step.at:.1f} s" if step.at else step.name for step in self.steps)


def draw(seed: int, number: int, *, frozen_hosts: bool = False) -> Round:
    """Return the round with this number for this seed."""
    chance = random.Random(f"{seed}/{number}")  # noqa: S311 (not used for security)
    if frozen_hosts and chance.random() < 0.5:
        return _frozen_host(number, chance, LONG_FREEZE_S, is_excused=True)
    if chance.random() < 1 / (len(KINDS) + 1):
        return _frozen_host(number, chance, SHORT_FREEZE_S, is_excused=False)
    first = chance.choice(list(KINDS))
    written = KINDS[first](chance)
    hold_s = chance.uniform(*HOLD_S)
    if chance.random() < TWO_AT_ONCE:
        second = chance.choice([kind for kind in KINDS if kind != first])
        at_s = round(chance.uniform(0.0, min(SECOND_AFTER_S, hold_s)), 2)
        written += [{**step, "at": at_s} for step in KINDS[second](chance)]
    return Round(number, _steps(written), round(hold_s, 2))


def _frozen_host(number: int, chance: random.Random, hold_s: tuple[float, float], *, is_excused: bool) -> Round:
    step: Written = {"fault": Fault.FREEZE_HOST, "host": chance.choice(MEMBER)}
    return Round(number, _steps([step]), round(chance.uniform(*hold_s), 2), is_excused)


def _steps(written: list[Written]) -> tuple[Step, ...]:
    steps = [Step.model_validate({"at": 0.0, **each}) for each in written]
    return tuple(sorted(steps, key=lambda step: step.at))


def _on_a_member(fault: Fault, **more: object) -> Callable[[random.Random], list[Written]]:
    return lambda chance: [{"fault": fault, "host": chance.choice(MEMBER), **more}]


def _on_the_leader(fault: Fault, **more: object) -> Callable[[random.Random], list[Written]]:
    return lambda _: [{"fault": fault, "host": "leader", **more}]


def _just(**step: object) -> Callable[[random.Random], list[Written]]:
    return lambda _: [dict(step)]


def _partition(chance: random.Random) -> list[Written]:
    return [{"fault": Fault.PARTITION, "a": chance.choice(MEMBER), "b": chance.choice((("h1", "h2", "h3"), "all"))}]


def _one_way(chance: random.Random) -> list[Written]:
    one = chance.choice(MEMBER)
    others = chance.choice((("h1", "h2", "h3"), "all"))
    source, target = chance.choice(((one, others), (others, one)))
    return [{"fault": Fault.ONE_WAY, "from": source, "to": target}]


def _loss(chance: random.Random) -> list[Written]:
    return [{"fault": Fault.LOSS, "host": chance.choice((*MEMBER, "all")), "share": f"{chance.randint(5, 60)}%"}]


def _crash_in_failover(chance: random.Random) -> list[Written]:
    host, during = chance.choice(POINTS)
    cause = chance.choice((Fault.KILL_SERVICE, Fault.FREEZE_AGENT))
    return [{"fault": Fault.KILL_AGENT_DURING, "host": host, "during": during}, {"fault": cause, "host": "leader"}]


def _config_change(chance: random.Random) -> list[Written]:
    change = chance.choice(
        ({"groups.main.max_lag": "8MiB"}, {"groups.main.lease.ttl": "never"}, {"groups.main.quorum": {"patience": "20s"}})
    )
    return [{"fault": Fault.CONFIG_CHANGE, "host": chance.choice((*MEMBER, "all")), "set": change}]


def _consul_down(chance: random.Random) -> list[Written]:
    host = chance.choice((*MEMBER, "consul_leader", None))
    return [{"fault": Fault.CONSUL_DOWN, **({} if host is None else {"host": host})}]


KINDS: Mapping[str, Callable[[random.Random], list[Written]]] = {
    "kill_service": _on_a_member(Fault.KILL_SERVICE),
    "kill_agent": _on_a_member(Fault.KILL_AGENT),
    "kill_agent_for_good": _on_the_leader(Fault.KILL_AGENT, stay="dead"),
    "kill_watchdog": _on_a_member(Fault.KILL_WATCHDOG),
    "freeze_agent": _on_a_member(Fault.FREEZE_AGENT),
    "freeze_agent_and_watchdog": _on_the_leader(Fault.FREEZE_AGENT, watchdog=True),
    "freeze_watchdog": _on_the_leader(Fault.FREEZE_WATCHDOG),
    "freeze_service": _on_a_member(Fault.FREEZE_SERVICE),
    "host_down": _on_a_member(Fault.HOST_DOWN),
    "host_of_consul_leader_down": _just(fault=Fault.HOST_DOWN, host="consul_leader"),
    "partition": _partition,
    "one_way": _one_way,
    "loss": _loss,
    "crash_in_failover": _crash_in_failover,
    "cpu_hog": _on_a_member(Fault.CPU_HOG),
    "memory_hog": _on_a_member(Fault.MEMORY_HOG, share="90%"),
    "disk_full_data": _on_the_leader(Fault.DISK_FULL, of="data"),
    "disk_full_state": _on_a_member(Fault.DISK_FULL, of="state"),
    "config_change": _config_change,
    "consul_leader_kill": _just(fault=Fault.CONSUL_LEADER_KILL),
    "consul_down": _consul_down,
    "switchover": _just(command="switchover main"),
}
"""The faults that a round can inject, each with the function that generates its steps."""
