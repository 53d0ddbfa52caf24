"""The base class of the Redis actions."""

from __future__ import annotations

from actions.instance_action import InstanceAction, ResultT
from actions.redis.instance import RedisInstance
from actions.redis.process import noted_process, processes_of
from agent.watchdog.process import is_alive, kill_tree


class RedisAction(InstanceAction[ResultT]):
    """One change to one Redis instance."""

    instance: RedisInstance

    def _processes(self) -> tuple[int, ...]:
        return processes_of(self.instance.data_dir)

    def _strike(self, budget_s: float) -> None:
        """Kill the processes in the data directory, then the recorded one. Its record is read second, because the disk may hang."""
        super()._strike(budget_s)
        noted = noted_process(self.instance.data_dir)
        if noted is not None and is_alive(noted):
            kill_tree(str(self.instance.data_dir), self.instance.owner_uid, budget_s, noted)
