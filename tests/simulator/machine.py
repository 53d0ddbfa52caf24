"""The hardware of a simulated host: its power and its clocks. host.py adds what runs on it."""

from agent.decision.group import GroupSpec
from agent.toolkit.instant import Instant
from tests.simulator.clocks import HostClocks
from tests.simulator.scheduler import Scheduler


class Machine:
    """One machine. `spec` is the group as its configuration defines it."""

    def __init__(self, scheduler: Scheduler, name: str, clocks: HostClocks, spec: GroupSpec) -> None:
        self.scheduler = scheduler
        self.name = name
        self.clocks = clocks
        self.spec = spec
        self.site = scheduler.plan.site_of.get(name, "")
        self.is_up = True
        self.is_lost = False
        """Whether the host is unable to power on."""
        self.is_frozen = False
        """Whether the whole host is frozen. Nothing runs, not even its kernel's timers, but its clocks advance."""
        self.boot_number = 0

    @property
    def is_running(self) -> bool:
        return self.is_up and not self.is_frozen

    @property
    def is_member(self) -> bool:
        return self.name in self.scheduler.plan.spec.members

    def now(self) -> Instant:
        return self.clocks.instant(self.scheduler.now_s)

    def monotonic_s(self) -> float:
        return self.clocks.monotonic_s(self.scheduler.now_s)
