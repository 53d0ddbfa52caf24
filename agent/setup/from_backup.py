"""Restores the first database of a Postgres group from a backup, after all its data was lost. The other members then copy it."""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES, require_space
from actions.instance import Login
from actions.postgres import external_directories, files, install, rejoin
from actions.postgres.instance import PostgresInstance
from actions.postgres.lifecycle import standby_settings
from actions.postgres.pgbackrest import Stanza
from actions.postgres.restore_attempts import restore_best
from actions.postgres.restore_source import Search, find_source
from actions.postgres.restore_target import Target
from actions.postgres.stage import Stage, Supervision, staged_bytes
from actions.postgres.stage_repair import missing_roles, set_logins
from agent.configuration.model import Configuration
from agent.coordination.heartbeat import decode_heartbeat
from agent.decision.lease import lease_key, member_key
from agent.decision.transaction import Entry
from agent.engines.postgres.backups import COPY_SETTINGS, claim_of, group_logins, stanza_of
from agent.setup.first_postgres import first_member, poll_coordinator, reason_group_is_not_new
from agent.setup.stanza_takeover import Takeover
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, QuorateError, UsageError
from agent.toolkit.files import open_descriptor
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.system.mounts import missing_mount
from agent.toolkit.threads import in_thread
from agent.toolkit.time_text import format_time

PROGRESS_INTERVAL_S = 2.0
"""The shortest interval between two progress lines."""
COPY_NOTE = (
    "This is a copy: archiving and logical subscriptions are turned off in postgresql.auto.conf."
    " Remove the backups section from its quorate.yaml, or name another stanza there"
)


@dataclass(frozen=True, slots=True)
class Request:
    """The options of the command. Without a target, everything in the archive is restored."""

    target: Target = field(default_factory=Target)
    repository: int | None = None
    timeline: int | None = None
    backup: str | None = None
    is_copy: bool = False

    @property
    def target_wall_s(self) -> float | None:
        return self.target.wall_s


async def create(configuration: Configuration, group: str, node: str, request: Request, report: Callable[[str], None]) -> str:
    """Restore the group's first database, and return a message on what was restored and what to do next. Raises QuorateError."""
    _check_usage(configuration, group, node, request)
    section = configuration.groups[group]
    stanza = stanza_of(configuration, group, node)
    has_lease = False

    def find_obstacle(entries: Mapping[str, Entry]) -> str:
        nonlocal has_lease
        has_lease = lease_key(group) in entries
        others = [name for name in section.members if name != node]
        return _reason_data_exists(entries, group, section.members) if has_lease else reason_group_is_not_new(entries, group, others)

    async def require_no_data() -> None:
        await in_thread(_require_empty, stanza.instance)
        if reason := await poll_coordinator(configuration, group, node, find_obstacle, report):
            raise ActionError(f"{reason}. To restore a running group, use `quorate restore`")

    takeover = None if request.is_copy else Takeover(stanza, claim_of(configuration, group, SystemClock().wall_s()), report)
    try:
        await in_thread(_require_empty, stanza.instance)
        with restore_lock(stanza.instance.data_dir.parent):
            await require_no_data()
            if takeover is not None:
                await takeover.begin(is_known_lost=has_lease)
            restored, problems = await _restore(
                stanza, request, group_logins(configuration, group, node), require_no_data, takeover, report
            )
    except (ActionError, OSError) as error:
        raise QuorateError(f"cannot restore {group} into {stanza.instance.data_dir}: {error}") from None
    lines = (*restored, *([COPY_NOTE] if request.is_copy else []), next_step_hint(group, node, has_lease=has_lease))
    if problems:
        for line in lines:
            report(line)
        raise QuorateError(f"the data was installed, but {'; '.join(problems)}")
    return "\n".join(lines)


def _check_usage(configuration: Configuration, group: str, node: str, request: Request) -> None:
    section = configuration.groups[group]
    if section.engine != "postgres" or node not in section.members:
        raise UsageError(f"{node} is not a Postgres member of group {group}")
    if section.backups is None or section.backups.pgbackrest is None:
        raise UsageError(f"{group} has no backups. Set groups.{group}.backups.pgbackrest as it was on the lost hosts")
    if node != (first := first_member(section, node)):
        raise UsageError(f"run this on {first}; {node} then copies the data from it")
    if conflict := request.target.conflict_with(request.backup):
        raise UsageError(conflict)
    if request.target_wall_s is not None and request.target_wall_s > SystemClock().wall_s():
        raise UsageError(f"--to: {format_time(request.target_wall_s)} is in the future; leave it out to restore everything")


def next_step_hint(group: str, node: str, *, has_lease: bool) -> str:
    if has_lease:
        return f"The coordinator still knows the lost group. To form it again: quorate recover {group} --to {node} --restored"
    return f"The group forms when all its agents are running. To watch it: quorate status {group}"


@contextlib.contextmanager
def restore_lock(directory: Path) -> Iterator[None]:
    """Lock the directory against a second restore, which would delete the first one's staged copy."""
    with open_descriptor(directory, os.O_RDONLY | os.O_DIRECTORY) as handle:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise ActionError(f"another restore is running in {directory}. Wait until it has finished") from None
        yield


def _reason_data_exists(entries: Mapping[str, Entry], group: str, members: Collection[str]) -> str:
    """Return a message that names a member with data, or "" if no member has any.

    Use this for a group whose keys still exist in the coordinator. Raises CoordinationError if a member has not reported yet.
    """
    for name in members:
        entry = entries.get(member_key(group, name))
        heartbeat = None if entry is None else decode_heartbeat(name, entry.value)
        if heartbeat is None:
            raise CoordinationError(f"the agent on {name} has not reported yet whether it has data")
        if not heartbeat.member.epoch_state.is_empty:
            return f"{name} has data, according to the last report of its agent"
    return ""


def _require_empty(instance: PostgresInstance) -> None:
    data_dir = instance.data_dir
    if mount := missing_mount(data_dir):
        raise ActionError(f"{mount} is in /etc/fstab but is not mounted. Mount it")
    if not os.access(data_dir.parent, os.W_OK):
        raise ActionError(f"{data_dir.parent} does not exist or is not writable. Create it, and run this as the Postgres system user")
    if data_dir.exists() and {entry.name for entry in data_dir.iterdir()} - {"lost+found", rejoin.STAGING_NAME}:
        raise ActionError("the directory is not empty. Move its files elsewhere or, to restore a running group, use `quorate restore`")


async def _restore(
    stanza: Stanza,
    request: Request,
    logins: Sequence[Login],
    require_no_data: Callable[[], Awaitable[None]],
    takeover: Takeover | None,
    report: Callable[[str], None],
) -> tuple[list[str], list[str]]:
    """Restore and install the backup. Return the lines that describe it, and the problems with the restored data.

    Such problems do not prevent the installation, because after a total loss, incomplete data is better than none.
    """
    instance = stanza.instance
    data_dir = stanza.instance.data_dir
    search = Search(request.target, request.repository, request.timeline, request.backup)
    source = await find_source(stanza, search, report)
    if takeover is not None:
        await takeover.confirm(source.repository)
    if await in_thread(data_dir.is_mount):
        await in_thread(require_space, data_dir, staged_bytes(source.backup.size_bytes) + RESERVE_BYTES, "the restored data")
    stage = Stage(stanza, data_dir.with_name(f"{data_dir.name}.quorate-restore"), Supervision(progress_reporter(report)))
    try:
        staged = await restore_best(stage, search, source, source.highest_timeline, report, maps_tablespaces=False)
        source = staged.source
        wal_dir = await stanza.wal_directory(source.repository, source.backup.label)
        missing = await missing_roles(stage, logins)
        for role in await set_logins(stage, logins):
            report(f"the role {role} got its present password")
        await stage.finish(source.highest_timeline)
        await require_no_data()  # again, because a restore takes long
        if takeover is not None:
            await takeover.confirm(source.repository)
        await in_thread(_install, instance, stage.instance.data_dir, COPY_SETTINGS if request.is_copy else {})
    finally:
        await stage.discard()
    if takeover is not None:
        await takeover.complete()
    commit = staged.replayed.last_commit_wall_s
    last = "nothing was committed after it" if commit is None else f"the last commit is of {format_time(commit)}"
    lines = [f"restored backup {source.backup.label} from repository {source.repository} into {data_dir}; {last}"]
    if wal_dir and not await in_thread((data_dir / external_directories.WAL).is_symlink):
        lines.append(f"WARNING: pg_wal was a link to {wal_dir}, and is now in the data directory. See docs/restore.md to move it back")
    problems = [f"{error}. If it was being dropped, restore again with an earlier --to" for error in staged.unreadable.values()]
    problems += [f"the role {role} is not in the backup. Create it, because quorate needs it" for role in missing]
    return lines, problems


def _install(instance: PostgresInstance, staged: Path, settings: Mapping[str, str]) -> None:
    """Move the staged data into place. It keeps the backup's configuration files, which `settings` override as ALTER SYSTEM would."""
    files.write_auto_conf(staged, [*files.read_auto_conf(staged), *(files.setting_line(*setting) for setting in settings.items())])
    files.write_role_settings(staged, {**standby_settings(instance, None), "synchronous_standby_names": ""})
    files.write_durably(install.move_to_staging(instance, staged) / rejoin.COMPLETE_MARKER, b"")
    if instance.data_dir.stat().st_mode & 0o027:  # Postgres refuses a directory that others can use
        instance.data_dir.chmod(0o700)
    install.swap(instance)


def progress_reporter(report: Callable[[str], None]) -> Callable[[str, float | None], None]:
    clock = SystemClock()
    last_line = ""
    last_reported_at = clock.now()

    def progress(text: str, fraction: float | None) -> None:
        nonlocal last_line, last_reported_at
        line = f"{text}, {fraction:.0%}" if fraction else text
        if line != last_line and (not last_line or observer_elapsed_s(last_reported_at, clock.now()) >= PROGRESS_INTERVAL_S):
            last_line = line
            last_reported_at = clock.now()
            report(line)

    return progress
