"""Return a PostgreSQL server to manual control: `quorate leave`. Nothing is restarted, and synchronous replication is turned off."""

from __future__ import annotations

from dataclasses import replace

from actions.base import ActionError, Guard
from actions.postgres import logical_slots
from actions.postgres.files import is_sealed
from actions.postgres.session import PostgresSession, as_action_error
from actions.postgres.settings import change_settings, read_recovery_status
from actions.postgres.slots import drop_kept_slots
from actions.postgres.sync_names import SetSyncNames
from agent.configuration.model import Configuration
from agent.engines.postgres.settings import instance_and_upstreams
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread

STREAMING_WITHIN_S = 10.0


async def hand_back(configuration: Configuration, group: str, node: str) -> str:
    """Return this node's server to manual control, and describe the state that it is left in.

    Raises ActionError with instructions if something has to be done first.
    """
    instance, _ = instance_and_upstreams(configuration, group, node)
    instance = replace(instance, keeps_logical_slots=False)
    with as_action_error("Postgres returned an error"):
        async with PostgresSession(instance) as session:
            if (await read_recovery_status(session)).in_recovery:
                await change_settings(instance, session, {"synchronous_standby_names": ""})  # left over from when it was the primary
                await logical_slots.remove_settings(instance, session)
                for slot in await drop_kept_slots(instance, session):
                    raise ActionError(f"replication slot {slot} could not be dropped, and would retain WAL. Drop it, then retry")
                if not await _is_streaming(session):
                    return "a standby that is NOT replicating. If you keep it, check the primary and this server's log"
                login = f", with the password in {instance.passfile}" if instance.replication.password else ""
                return f"a standby: it keeps replicating through primary_conninfo in postgresql.auto.conf{login}"
            if await in_thread(is_sealed, instance.data_dir):
                raise ActionError(
                    f"Postgres would start read-only next time. Start the agents again, run `quorate pause {group}`, then stop them"
                )
            await SetSyncNames(instance, session, ()).apply(Guard())
            await logical_slots.remove_settings(instance, session)
    return "the primary: commits no longer wait for a standby (synchronous_standby_names is empty in postgresql.auto.conf)"


async def _is_streaming(session: PostgresSession) -> bool:
    return await Polling(STREAMING_WITHIN_S).until(lambda: session.rows("SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'"))
