"""The base class of the PostgreSQL actions."""

from __future__ import annotations

from actions.base import Guard
from actions.instance_action import InstanceAction
from actions.postgres.instance import PostgresInstance
from actions.postgres.process import processes_of
from actions.postgres.session import PostgresSession, as_action_error


class PostgresAction[ResultT](InstanceAction[ResultT]):
    """One change to one PostgreSQL instance."""

    instance: PostgresInstance

    def __init__(self, instance: PostgresInstance, session: PostgresSession) -> None:
        super().__init__(instance)
        self.session = session

    def _processes(self) -> tuple[int, ...]:
        return processes_of(self.instance.data_dir)

    async def apply(self, guard: Guard) -> ResultT:
        with as_action_error(f"{self.name} failed with a Postgres error"):
            return await super().apply(guard)
