"""Make a staged copy usable: every database that existed at the target can be read, and the group's roles can log in.

Postgres stops at the first commit after a target time, so it replays the beginning of that transaction. On an idle database, that is the
unwanted change itself. A promotion rolls it back and releases its locks, but does not bring back the files of a dropped database.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from actions.base import ActionError
from actions.instance import Login
from actions.postgres.passwords import matches_stored_hash, scram_verifier
from actions.postgres.restore_choice import Source
from actions.postgres.restore_target import Target
from actions.postgres.session import as_action_error
from actions.postgres.stage import ReplayResult, Stage
from agent.toolkit.threads import in_thread

DATABASES_QUERY = "SELECT datname FROM pg_database WHERE datallowconn ORDER BY 1"
ROLE_QUERY = "SELECT rolpassword, rolcanlogin AND coalesce(rolvaliduntil > now(), true) FROM pg_authid WHERE rolname = %s"


@dataclass(frozen=True, slots=True)
class StagedCopy:
    """A promoted copy. `unreadable` has the error of each database that accepts no connection."""

    source: Source
    replayed: ReplayResult
    unreadable: Mapping[str, str]

    @property
    def restored_wall_s(self) -> float:
        """The time of the newest write that the copy is known to have."""
        return self.replayed.last_commit_wall_s or self.source.backup.started_wall_s


async def restore_readable(
    stage: Stage, source: Source, target: Target, highest_timeline: int, *, maps_tablespaces: bool = True
) -> StagedCopy:
    """Restore a backup into the stage, promote it to a timeline above `highest_timeline`, and return the staged copy.

    If the target falls in the middle of a DROP DATABASE, which leaves that database unreadable, the restore is repeated and stops at the
    last commit before the target.
    """
    replayed = await stage.restore(source, target, maps_tablespaces=maps_tablespaces)
    if not (target.is_latest or target.backup) and await unreadable_databases(stage):
        replayed = await stage.restore_to_commit(source, replayed.last_commit_wall_s, maps_tablespaces=maps_tablespaces)
    await stage.promote(highest_timeline)
    return StagedCopy(source, replayed, await unreadable_databases(stage))


async def unreadable_databases(stage: Stage) -> dict[str, str]:
    errors = {}
    for (database,) in await stage.rows(DATABASES_QUERY):
        try:
            await stage.rows("SELECT 1", database=database)
        except ActionError as error:
            errors[database] = str(error)
    return errors


async def missing_roles(stage: Stage, logins: Iterable[Login]) -> list[str]:
    return [login.user for login in logins if not await stage.rows(ROLE_QUERY, (login.user,))]


async def set_logins(stage: Stage, logins: Iterable[Login]) -> list[str]:
    """Make the roles in `logins` able to log in to the restored server with their current passwords.

    Roles that do not exist are skipped. Returns the names of the roles that were changed.
    """
    changed = []
    for login in logins:
        password = login.password
        for verifier, can_log_in in await stage.rows(ROLE_QUERY, (login.user,)):
            is_current = not password or (verifier is not None and await in_thread(matches_stored_hash, login, verifier))
            if not is_current or not can_log_in:
                await _alter_role(stage, login.user, verifier if is_current else scram_verifier(password or ""))
                changed.append(login.user)
    return changed


async def _alter_role(stage: Stage, user: str, verifier: str | None) -> None:
    statement = t"ALTER ROLE {user:i} LOGIN PASSWORD {verifier:l} VALID UNTIL 'infinity'"
    with as_action_error(f'cannot set the password of the role "{user}" in the restored copy'):
        async with stage.session() as session:
            await session.rows("SET default_transaction_read_only = off")
            await session.rows(statement, once=True)
