"""The base class of the Redis actions."""

from __future__ import annotations

from actions.instance_action import InstanceAction
from actions.redis.instance import RedisInstance
from actions.redis.process import processes_of, recorded_process, require_no_hidden_redis
from agent.watchdog.process import is_alive, kill_tree


class RedisAction[ResultT](InstanceAction[ResultT]):
    """One change to one Redis instance."""

    instance: RedisInstance

    def _processes(self) -> tuple[int, ...]:
        if not (pids := processes_of(self.instance.data_dir)):
            require_no_hidden_redis(self.instance)
        return pids

    def _kill_processes(self, budget_s: float) -> None:
        """Kill the processes in the data directory, and then the server process that is named in the role file.

        The role file is read only after the first kill, because the disk may hang.
        """
        super()._kill_processes(budget_s)
        recorded = recorded_process(self.instance.data_dir)
        if recorded is not None and is_alive(recorded):
            kill_tree(str(self.instance.data_dir), self.instance.owner_uid, budget_s, recorded, ignores_blocked=self.ignores_blocked)
