"""Leaves the groups that a reloaded file no longer has, because they were removed or renamed.

Without a lease, the fences would kill the primary. So a group must be paused first, and then nothing that is stored under its name may
remain: a group that later took the name would find a lease whose holder has long been replaced.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import structlog

from actions.base import ActionError
from agent.configuration.engine_section import postgres_of
from agent.configuration.model import Configuration
from agent.coordination.deletion import delete_keys
from agent.decision.election.quorum import is_fresh
from agent.decision.lease import group_prefix, history_prefix, member_key
from agent.engines.parts import parts_of
from agent.group.fences.kernel_lease import remove_stale_rules
from agent.group.loop import GroupLoop
from agent.node.parts import Parts
from agent.reporting.remedies import remedies
from agent.toolkit.errors import ConfigurationError, CoordinationError, WatchdogError
from agent.toolkit.files import StorageError
from agent.toolkit.threads import in_thread
from agent.watchdog.deadline_file import DeadlineFile

log = structlog.get_logger()


def groups_to_leave(parts: Parts, reloaded: Configuration) -> tuple[str, ...]:
    """Return this node's paused groups that `reloaded` lacks. Raise ConfigurationError if that file would cost a group its primary."""
    if problems := tuple(problem for name in parts.groups for problem in _problems(parts, name, reloaded)):
        raise ConfigurationError(problems)
    return tuple(name for name, loop in parts.groups.items() if name not in reloaded.groups and _is_paused(loop))


def abandoned_primaries(configuration: Configuration, node: str) -> tuple[str, ...]:
    """Return a message for each group whose primary the running watchdog would kill if the agent were restarted with this file."""
    try:
        status = (configuration.state_dir / node).stat()
    except OSError:
        return ()
    armed = DeadlineFile((status.st_dev, status.st_ino)).read()
    missing = (name for name in armed if name not in configuration.groups or node not in configuration.groups[name].members)
    return tuple(
        f"{node} leads {name}, but is not its member in this file. Run `quorate config reload` to see what to do" for name in missing
    )


def _is_paused(loop: GroupLoop) -> bool:
    state = loop.context.runtime_state
    if state.held_lease is not None:
        return state.held_lease.stays_paused
    return state.last_record is not None and state.last_record.paused


def _problems(parts: Parts, name: str, reloaded: Configuration) -> Iterator[str]:
    state = parts.groups[name].context.runtime_state
    is_leader = state.held_lease is not None
    if name in reloaded.groups:
        if is_leader and parts.node not in reloaded.groups[name].members:
            yield f"the file removes {parts.node} from {name}, which it leads. Run `quorate switchover {name}`, then reload again"
        return
    has_leader = is_leader or (state.last_record is not None and bool(state.last_record.holder))
    if has_leader and not _is_paused(parts.groups[name]):
        yield f"the file renames or removes the group {name}, which would stop its primary. Run `quorate pause {name}`, then reload again"
    elif is_leader and state.reading is not None:
        now = parts.clock.now()
        others = (node for node in state.group.nodes if node != parts.node)
        if remaining := sorted(node for node in others if is_fresh(state.reading.members.get(node), state.group.renew_s, now)):
            yield f"{parts.node} leads {name}, and must leave it last. Reload the new file on {', '.join(remaining)} first"
    new_name = _new_name(parts, name, reloaded)
    backups = None if new_name is None else reloaded.groups[new_name].backups
    old_backups = parts.configuration.groups[name].backups
    if backups and backups.pgbackrest and backups.pgbackrest.stanza is None and old_backups and old_backups.pgbackrest:
        stanza = old_backups.pgbackrest.stanza or name
        yield f"groups.{new_name}.backups.pgbackrest: the new name would also change the stanza. Add `stanza: {stanza}` to keep the backups"


def _new_name(parts: Parts, name: str, reloaded: Configuration) -> str | None:
    """Return the group that manages this node's Postgres of the group `name` from now on, if any."""

    def data_dir(configuration: Configuration, group_name: str) -> object:
        group = configuration.groups[group_name]
        return postgres_of(group, parts.node).data_dir if group.engine == "postgres" and parts.node in group.members else None

    old = data_dir(parts.configuration, name)
    return next((other for other in reloaded.groups if old is not None and data_dir(reloaded, other) == old), None)


async def release_from_watchdog(parts: Parts, names: Sequence[str]) -> None:
    """Make the watchdog forget these groups. Raise ConfigurationError if it still guards one."""
    for name in names:
        try:
            if parts.watchdog is not None and parts.groups[name].context.watchdog is not None:
                await parts.watchdog.unregister(name)
        except WatchdogError as error:
            advice = remedies(in_container=parts.in_container).watchdog_keeps_group.format(node=parts.node)
            raise ConfigurationError((f"the watchdog still guards {name}: {error}. {advice}",)) from None


async def leave(parts: Parts, name: str, reloaded: Configuration) -> list[str]:
    """Stop managing the group, and remove what this node has stored about it. The leader also removes its keys. Return what failed."""
    failures = []
    is_renamed = _new_name(parts, name, reloaded) is not None
    loop = parts.groups.pop(name)
    await loop.stop()
    state = loop.context.runtime_state
    if loop.context.service is not None:
        await in_thread(remove_stale_rules, parts.configuration, state.group, parts.node)
        hand_back = parts_of(parts.configuration, name).hand_back
        try:
            if hand_back is not None and not is_renamed:
                await hand_back(parts.configuration, name, parts.node)
        except ActionError as error:
            advice = f"Stop the agent, and run `quorate leave {name} --config FILE` with the previous file"
            failures.append(f"its server keeps quorate's settings ({error}). {advice}")
    paths = (member_key(name, parts.node),) if state.held_lease is None else (group_prefix(name), history_prefix(name))
    for coordinator in {parts.coordinator, *parts.coordinators.values()}:
        try:
            for path in paths:
                await delete_keys(coordinator, path)
        except CoordinationError as error:
            failures.append(f"its keys remain in the coordinator: {error}")
    try:
        await parts.state_dir.remove(name)
    except StorageError as error:
        failures.append(f"its state files remain: {error}")
    for failure in failures:
        log.warning("group.not_cleaned_up", group=name, reason=failure)
    log.info("group.left", group=name, sentence=f"{parts.node} has left the group {name}, and its server is not fenced")
    return [f"{parts.node} has left {name}, but {failure}" for failure in failures]
