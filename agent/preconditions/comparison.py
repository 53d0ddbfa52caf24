"""Compares this member with the leader. The member publishes the result itself, so that an election can read it without the leader."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from agent.decision.election.candidate import exclusion_by_settings
from agent.decision.election.fitness import DIFFERENCES, planned_change
from agent.decision.findings import Finding
from agent.decision.settings import conceal, with_lists_of
from agent.decision.severity import Severity
from agent.decision.view import Inventory, MemberView, RedisAccess, ServiceState, View
from agent.engines.contract import HasInventory
from agent.preconditions.definition import Context, Observation, failed
from agent.reporting.differences import MAX_LISTED, Difference, Pair, differences
from agent.reporting.group_status import leadership
from agent.reporting.inventories import inventories
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.files import StorageError, replace_file
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.threads import in_thread

RELOAD_WAIT_S = 300.0
"""How long the hosts may take to reload a changed quorate.yaml before the difference counts against a member."""
STEP_TIMEOUT_S = 3.0
LOOPBACK = ("localhost", "samehost", "127.0.0.1", "::1")


@dataclass(frozen=True, slots=True)
class Reference:
    """The last inventory of the last leader that was fit, which is what the clients are used to. It is stored while the member is unfit."""

    leader: str = ""
    inventory: Inventory = Inventory()  # noqa: RUF009 - it is frozen
    own_users: str = ""
    """The digest of this member's ACL users at that time."""


class Comparison:
    """The state of one member's comparison. It outlasts a reload."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._file = context.configuration.state_dir / context.node / "groups" / f"{context.group_name}.reference.json"
        self._reference = Reference()
        self._stored_for: list[str] | None = None
        self._occasion: object = None
        self._first_seen: dict[tuple[str, str], Instant] = {}
        self._found: list[Difference] = []
        self._is_primary = False

    @property
    def _view(self) -> View:
        assert self._context.view is not None
        return self._context.view

    async def run(self) -> Iterator[Observation]:
        """Compare again. While the server is down, its last differences remain."""
        if (own := await self._own_inventory()) is not None:
            if self._stored_for is None:
                await self._restore(own)
            self._compare(own)
            await self._store()
        return self._observations()

    async def _own_inventory(self) -> Inventory | None:
        """Read it again for a planned change, and if another member's has changed: the same change may have been made here."""
        view = self._view
        others = (member.inventory for name, member in view.members.items() if name != view.node)
        previous = self._occasion
        self._occasion = (
            planned_change(view),
            [(other.settings_digest, other.files, _users(other)) for other in others if other is not None],
        )
        if previous not in (None, self._occasion) and self._context.agent is not None and view.service.inventory is not None:
            service: object = self._context.agent.parts.groups[self._context.group_name].context.service
            if isinstance(service, HasInventory):
                with contextlib.suppress(TimeoutError):
                    return await asyncio.wait_for(service.read_inventory(), STEP_TIMEOUT_S)
        return view.service.inventory

    def _compare(self, own: Inventory) -> None:
        view = self._view
        now = self._context.clock.now()
        leader = view.members.get(leadership(view, now)[0] or "")
        self._is_primary = view.service.state is ServiceState.PRIMARY
        is_inherited = self._is_primary or (leader is not None and _is_unfit(leader))
        has_other_primary = leader is not None and leader.name != view.node and leader.state is ServiceState.PRIMARY
        if leader is not None and leader.inventory is not None and has_other_primary and not is_inherited:
            self._reference = Reference(leader.name, with_lists_of(leader.inventory, self._reference.inventory), _users(own))
        found = self._differences(self._reference.leader, self._reference.inventory, own)
        self._first_seen = {(entry.name, entry.subject): self._first_seen.get((entry.name, entry.subject), now) for entry in found}
        found = [replace(entry, harm="", is_ranked=False) if self._is_being_reloaded(entry, now) else entry for entry in found]
        self._found = [entry for entry in found if entry.harm or not is_inherited]
        if self._is_primary and not (self._reference.leader and self._harms(found) and self._is_still_needed(own)):
            self._reference = Reference()
            self._found = []

    def _is_being_reloaded(self, entry: Difference, now: Instant) -> bool:
        return entry.awaits_reload and observer_elapsed_s(self._first_seen[entry.name, entry.subject], now) < RELOAD_WAIT_S

    def _is_still_needed(self, own: Inventory) -> bool:
        """Return False once all members agree with this primary, unless a restart may have taken an ACL user from the former leader."""
        members = inventories(self._view, self._context.clock.now())
        has_lost_user = any(entry.name == "same_users" for entry in self._found) and _users(own) == self._reference.own_users
        if has_lost_user or len(members) < len(self._view.group.members):
            return True
        others = ((name, other) for name, other in members.items() if name != self._view.node)
        unresolved = {(entry.name, subject) for entry in self._found for subject in (entry.subject, "")}
        return any((entry.name, entry.subject) in unresolved for name, other in others for entry in self._differences(name, other, own))

    def _differences(self, leader: str, primary: Inventory, own: Inventory) -> list[Difference]:
        context = self._context
        view = self._view
        sections = [member.extra_values for name, member in context.group.members.items() if name in (leader, view.node)]
        parameters = (section.get("parameters") for section in sections)
        configured = (node.address for node in context.configuration.nodes.values())
        resolved = (address for member in view.members.values() for address in member.addresses)
        members = inventories(view, context.clock.now())
        pair = Pair(
            leader,
            primary,
            view.node,
            own,
            own_parameters={name.lower() for names in parameters if isinstance(names, dict) for name in names},
            has_own_rules=any("pg_hba" in section for section in sections),
            node_hosts={conceal(host) for host in (*LOOPBACK, *configured, *resolved)},
            other_standbys=[other for name, other in members.items() if name not in (leader, view.node)],
        )
        # What is accepted for the leader alone is the leader's difference.
        return [entry for entry in differences(pair) if entry.harm or self._is_accepted(entry) or not self._is_accepted(entry, leader)]

    def _is_accepted(self, entry: Difference, node: str = "") -> bool:
        context = self._context
        node = node or context.node
        result = Finding(entry.name, node, "", "", context.group_name, node if entry.subject == context.node else entry.subject)
        return any(accepted.covers(result) for accepted in context.configuration.preconditions.accept)

    def _harms(self, found: Sequence[Difference]) -> list[str]:
        return [entry.sentence for entry in found if entry.harm and not self._is_accepted(entry)]

    def _observations(self) -> Iterator[Observation]:
        view = self._view
        found = self._found
        is_excluded = exclusion_by_settings(view.node, view.group, view.lease.record, view.members.get(view.node))
        if is_excluded and not view.group.members[view.node].is_in_standby_site and not self._is_primary:
            found = [replace(entry, harm="", is_ranked=False) for entry in found if entry.name in ("same_settings", "same_version")]
        if more := [entry for entry in found if entry.name == "same_settings" and not self._is_accepted(entry)][MAX_LISTED:]:
            sentence = f"more settings differ on {view.node} ({', '.join(entry.subject for entry in more)})"
            found = [*(entry for entry in found if entry not in more), replace(more[0], subject="more", sentence=sentence)]
        return (observation_of(entry, view.node, is_primary=self._is_primary) for entry in found)

    async def _restore(self, own: Inventory) -> None:
        self._stored_for = []
        with contextlib.suppress(OSError, CodecError):
            self._reference = loads(Reference, await asyncio.wait_for(in_thread(self._file.read_bytes), STEP_TIMEOUT_S))
            found = self._differences(self._reference.leader, self._reference.inventory, own)
            self._first_seen = {(entry.name, entry.subject): self._context.clock.now().after(-2 * RELOAD_WAIT_S) for entry in found}
            self._stored_for = ["an earlier run"]

    async def _store(self) -> None:
        if (harms := self._harms(self._found)) != self._stored_for:
            self._stored_for = harms
            content = dumps(self._reference if harms else Reference())
            with contextlib.suppress(StorageError, TimeoutError):  # `state_directory` reports that
                await asyncio.wait_for(in_thread(lambda: replace_file(self._file, content, durable=False)), STEP_TIMEOUT_S)


def observation_of(entry: Difference, member: str, *, is_primary: bool = False) -> Observation:
    observation = failed(entry.subject, entry.sentence, remedy=entry.remedy).named(entry.name)
    if not entry.harm:
        return replace(observation, member=member if entry.is_ranked else "")
    consequence = f"{member}, which is now the primary, may {entry.harm}" if is_primary else f"{member} could {entry.harm} if promoted"
    remedy = f"{entry.remedy}. Or switch over to a member that does not differ" if is_primary else entry.remedy
    return replace(observation, member=member, severity=Severity.CRITICAL, consequence=consequence, remedy=remedy)


def _users(inventory: Inventory) -> str:
    return (inventory.redis or RedisAccess()).digest


def _is_unfit(leader: MemberView) -> bool:
    findings = () if leader.preconditions is None else leader.preconditions.findings
    return any(finding.name in DIFFERENCES and (finding.degrades or finding.is_pending) for finding in findings)
