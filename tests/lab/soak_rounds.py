"""Generates the random rounds of the soak test. The same seed always gives the same rounds, whatever happens during the test.

A round injects one fault, or two overlapping ones, holds them for a while, and then heals everything. A host that is frozen for longer than
its lease is outside quorate's guarantees, so such "excused" rounds are generated only on request. The wall clock is not moved here; the
scenario clock_step covers that.
"""

import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import cast

from tests.lab.steps import Fault, Step

SECOND_FAULT_PROBABILITY = 0.4
SECOND_FAULT_MAX_DELAY_S = 3.0
HOLD_S = (1.0, 10.0)
SHORT_FREEZE_S = (0.3, 1.2)
LONG_FREEZE_S = (3.0, 12.0)
"""The soak test uses a 2 s lease. A freeze of the whole host is either shorter than that, or excused."""
CRASH_POINTS = (
    *(("standby", f"PromoteService/{step}") for step in ("set_sync_names", "place_history", "promote", "seal")),
    ("standby", "StopReceiving/stop_receiving"),
    ("standby", "FollowLeader/follow"),
    ("leader", "StartService/start"),
    ("leader", "RejoinService/rewind"),
)
TARGET_ROLES = ("leader", "leader", "standby")
"""The leader is chosen twice as often, because its faults matter most."""

RawStep = dict[str, object]


@dataclass(frozen=True)
class Round:
    """One round of the soak test. The times of `steps` count from its start, and everything is healed after `hold_s`."""

    number: int
    steps: tuple[Step, ...]
    hold_s: float
    is_excused: bool = False

    @property
    def kinds(self) -> tuple[str, ...]:
        """The fault type of each step in this round, for the counts in the report."""
        return tuple(step.fault.value if step.fault is not None else "switchover" for step in self.steps)

    @property
    def name(self) -> str:
        """A description for the log."""
        return "; ".join(f"{step.name} at {step.at:.1f} s" if step.at else step.name for step in self.steps)

    def stretched(self, factor: float) -> Round:
        """Return this round for a lease that is longer by this factor. The steps keep their times, or a frozen standby would restart."""
        last_step_s = self.steps[-1].at
        return replace(self, hold_s=last_step_s + (self.hold_s - last_step_s) * factor)


def draw_round(seed: int, number: int, *, frozen_hosts: bool = False) -> Round:
    """Return the round with this number for this seed."""
    rng = random.Random(f"{seed}/{number}")  # noqa: S311 (not used for security)
    if frozen_hosts and rng.random() < 0.5:
        return _frozen_host(number, rng, LONG_FREEZE_S, is_excused=True)
    if rng.random() < 1 / (len(FAULT_GENERATORS) + 1):
        return _frozen_host(number, rng, SHORT_FREEZE_S, is_excused=False)
    first = rng.choice(list(FAULT_GENERATORS))
    raw_steps = FAULT_GENERATORS[first](rng)
    hold_s = max(map(_start_s, raw_steps)) + rng.uniform(*HOLD_S)
    if rng.random() < SECOND_FAULT_PROBABILITY:
        second = rng.choice([kind for kind in FAULT_GENERATORS if kind != first])
        at_s = round(rng.uniform(0.0, min(SECOND_FAULT_MAX_DELAY_S, hold_s)), 2)
        raw_steps += [{**step, "at": at_s + _start_s(step)} for step in FAULT_GENERATORS[second](rng)]
    return Round(number, _parse_steps(raw_steps), round(max(hold_s, *map(_start_s, raw_steps)), 2))


def _start_s(step: RawStep) -> float:
    return cast("float", step.get("at", 0.0))


def _frozen_host(number: int, rng: random.Random, hold_s: tuple[float, float], *, is_excused: bool) -> Round:
    step: RawStep = {"fault": Fault.FREEZE_HOST, "host": rng.choice(TARGET_ROLES)}
    return Round(number, _parse_steps([step]), round(rng.uniform(*hold_s), 2), is_excused)


def _parse_steps(raw_steps: list[RawStep]) -> tuple[Step, ...]:
    steps = [Step.model_validate({"at": 0.0, **raw_step}) for raw_step in raw_steps]
    return tuple(sorted(steps, key=lambda step: step.at))


def _on_a_member(fault: Fault, **options: object) -> Callable[[random.Random], list[RawStep]]:
    return lambda rng: [{"fault": fault, "host": rng.choice(TARGET_ROLES), **options}]


def _on_the_leader(fault: Fault, **options: object) -> Callable[[random.Random], list[RawStep]]:
    return lambda _: [{"fault": fault, "host": "leader", **options}]


def _fixed_step(**step: object) -> Callable[[random.Random], list[RawStep]]:
    return lambda _: [dict(step)]


def _partition(rng: random.Random) -> list[RawStep]:
    return [{"fault": Fault.PARTITION, "a": rng.choice(TARGET_ROLES), "b": rng.choice((("h1", "h2", "h3"), "all"))}]


def _one_way(rng: random.Random) -> list[RawStep]:
    member = rng.choice(TARGET_ROLES)
    others = rng.choice((("h1", "h2", "h3"), "all"))
    source, target = rng.choice(((member, others), (others, member)))
    return [{"fault": Fault.ONE_WAY, "from": source, "to": target}]


def _loss(rng: random.Random) -> list[RawStep]:
    return [{"fault": Fault.LOSS, "host": rng.choice((*TARGET_ROLES, "all")), "share": f"{rng.randint(5, 60)}%"}]


def _crash_in_failover(rng: random.Random) -> list[RawStep]:
    host, during = rng.choice(CRASH_POINTS)
    cause = rng.choice((Fault.KILL_SERVICE, Fault.FREEZE_AGENT))
    return [{"fault": Fault.KILL_AGENT_DURING, "host": host, "during": during}, {"fault": cause, "host": "leader"}]


def _restart_alone_then_fail(_: random.Random) -> list[RawStep]:
    """The primary restarts with commits that no standby has, which clients may then read. It dies before a standby has received them."""
    return [
        {"fault": Fault.FREEZE_SERVICE, "host": "standby"},
        {"at": 1.0, "fault": Fault.KILL_SERVICE, "host": "leader"},
        {"at": 9.0, "fault": Fault.HOST_DOWN, "host": "leader"},
        {"at": 9.0, "fault": Fault.KILL_SERVICE, "host": "standby"},
    ]


def _fail_over_to_stopping_standbys(rng: random.Random) -> list[RawStep]:
    """The standbys begin a smart shutdown, which the client's connections hold up, and the primary crashes."""
    return [
        {"fault": Fault.END_SERVICE, "host": "standby"},
        {"at": round(rng.uniform(0.0, 2.0), 2), "fault": Fault.KILL_SERVICE, "host": "leader"},
    ]


def _shut_down_alone(_: random.Random) -> list[RawStep]:
    """The primary begins a smart shutdown while no standby is connected to it."""
    return [
        {"fault": Fault.FREEZE_SERVICE, "host": "standby"},
        {"at": 5.0, "fault": Fault.END_SERVICE, "host": "leader"},
        {"at": 5.0, "fault": Fault.KILL_SERVICE, "host": "standby"},
    ]


def _stall(rng: random.Random) -> list[RawStep]:
    """All hosts lose each other, and in half of the cases the client too."""
    others = rng.choice((("h1", "h2", "h3"), "all"))
    return [{"fault": Fault.PARTITION, "a": host, "b": others} for host in ("h1", "h2", "h3")]


def _config_change(rng: random.Random) -> list[RawStep]:
    change = rng.choice(({"groups.main.max_lag": "8MiB"}, {"groups.main.lease.ttl": "never"}, {"groups.main.quorum": {"patience": "20s"}}))
    return [{"fault": Fault.CONFIG_CHANGE, "host": rng.choice((*TARGET_ROLES, "all")), "set": change}]


def _coordinator_down(rng: random.Random) -> list[RawStep]:
    host = rng.choice((*TARGET_ROLES, "coordinator_leader", None))
    return [{"fault": Fault.COORDINATOR_DOWN, **({} if host is None else {"host": host})}]


FAULT_GENERATORS: Mapping[str, Callable[[random.Random], list[RawStep]]] = {
    "kill_service": _on_a_member(Fault.KILL_SERVICE),
    "end_service": _on_a_member(Fault.END_SERVICE),
    "fail_over_to_stopping_standbys": _fail_over_to_stopping_standbys,
    "shut_down_alone": _shut_down_alone,
    "kill_agent": _on_a_member(Fault.KILL_AGENT),
    "kill_agent_for_good": _on_the_leader(Fault.KILL_AGENT, stay="dead"),
    "kill_watchdog": _on_a_member(Fault.KILL_WATCHDOG),
    "freeze_agent": _on_a_member(Fault.FREEZE_AGENT),
    "freeze_agent_and_watchdog": _on_the_leader(Fault.FREEZE_AGENT, watchdog=True),
    "freeze_watchdog": _on_the_leader(Fault.FREEZE_WATCHDOG),
    "freeze_service": _on_a_member(Fault.FREEZE_SERVICE),
    "host_down": _on_a_member(Fault.HOST_DOWN),
    "host_of_coordinator_leader_down": _fixed_step(fault=Fault.HOST_DOWN, host="coordinator_leader"),
    "partition": _partition,
    "stall": _stall,
    "one_way": _one_way,
    "loss": _loss,
    "crash_in_failover": _crash_in_failover,
    "restart_alone_then_fail": _restart_alone_then_fail,
    "cpu_hog": _on_a_member(Fault.CPU_HOG),
    "memory_hog": _on_a_member(Fault.MEMORY_HOG, share="90%"),
    "disk_full_data": _on_the_leader(Fault.DISK_FULL, of="data"),
    "disk_full_state": _on_a_member(Fault.DISK_FULL, of="state"),
    "config_change": _config_change,
    "coordinator_leader_kill": _fixed_step(fault=Fault.COORDINATOR_LEADER_KILL),
    "coordinator_down": _coordinator_down,
    "switchover": _fixed_step(command="switchover main"),
}
"""The faults that a round can inject, each with the function that generates its steps."""
