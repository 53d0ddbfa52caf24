"""quorate's driver: the lab as its own tests use it, with the same faults, client and Consul as the other tools."""

from tests.bench.contenders import Contender, QuorateSettings
from tests.bench.lab_driver import LabDriver, consul_with, scenario_of
from tests.lab.engines.service import ServiceLab
from tests.lab.host import LabHost


class Quorate(LabDriver):
    """An agent on each host."""

    def __init__(self, contender: Contender, settings: QuorateSettings, consul_leader: str) -> None:
        lease = {"ttl": f"{settings.ttl_ms}ms", "renew": f"{settings.renew_ms}ms", "fence_budget": f"{settings.fence_budget_ms}ms"}
        scenario = scenario_of(contender.service, {**contender.durability_keys, "lease": dict(lease)}, consul_leader)
        super().__init__(scenario.model_copy(update={"coordinator": consul_with(contender.consul)}))
        self._is_behind_vip = contender.service.behind_vip
        if (check := settings.check) is not None:
            assert isinstance(self.lab.engine, ServiceLab)
            self.lab.engine.check |= {"every": f"{check.every_ms}ms", "timeout": f"{check.timeout_ms}ms", "fall": check.fall}

    def start(self) -> None:
        self.lab.start()

    def kill_agent(self, host: LabHost) -> None:
        """Kill the agent. With a VIP, also kill the watchdog, to match the keepalived benchmark, which kills both of its processes."""
        units = ("agent", "watchdog") if self._is_behind_vip else ("agent",)
        host.freeze(*units)
        for unit in units:
            host.kill_unit(unit, stay_dead=True)
