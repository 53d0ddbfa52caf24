"""Keeps an agent that does not belong to a group's owner away from the coordinator. decision/ownership.py gives the verdict.

Every request of an agent passes through a `GuardedCoordinator`. To an agent that is not admitted, the coordinator refuses everything, so it
neither writes to the owner's keys nor acts on what they say.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from agent.coordination.coordinator import Committed, Coordinator, Refused, Snapshot
from agent.coordination.heartbeat import Heartbeat, decode_heartbeat
from agent.coordination.values import decode_lease
from agent.decision import ownership
from agent.decision.lease import group_prefix, lease_key, member_key, owner_key
from agent.decision.ownership import ABANDONED_AFTER_S, Applicant, Evidence, Standing, Watch
from agent.decision.transaction import Transaction
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import clean

READ_INTERVAL_PERIODS = 0.25
"""How often an agent that is not admitted reads the group's keys at most, in renewal periods."""
MAX_OWNER_LENGTH = 64
REMEDY = "Set another `prefix` under `coordination` in this installation's configuration, or rename its group, and restart its agents"


class ForeignGroup(CoordinationRefused):
    """The group belongs to another installation, or this node's name to another host."""


class AdmissionPending(CoordinationRefused):
    """The agent is still watching for a sign of life of another."""


class Admission:
    """One agent's standing with one group in one coordinator.

    `applicant` describes the agent as it is now. `saved_store` is the identity of the coordinator that its state directory names.
    """

    def __init__(
        self,
        group: str,
        coordinator: Coordinator,
        clock: Clock,
        renew_s: float,
        *,
        incarnation: str,
        applicant: Callable[[], Applicant],
        saved_store: str | None,
    ) -> None:
        self.key_prefix = group_prefix(group)
        self.coordinator = coordinator
        self.evidence = Evidence()
        self.refusal = ""
        """Why the agent is not admitted. It is empty until the group's keys have been read."""
        self.on_verdict: Callable[[Admission], None] = lambda _: None
        self._group = group
        self._clock = clock
        self._renew_s = renew_s
        self._incarnation = incarnation
        self._applicant = applicant
        self._saved_store = saved_store
        self._has_used_store: bool | None = None
        self._watch = Watch()
        self._indexes: Mapping[str, int] = {}
        self._judged_at: Instant | None = None
        self._requested_at: Instant | None = None

    @property
    def standing(self) -> Standing | None:
        return self._watch.standing

    async def require(self) -> None:
        """Raise `CoordinationError` unless the agent is admitted. An admitted agent makes no request for this."""
        if self.standing is not None and self.standing.is_admitted:
            return
        now = self._clock.now()
        is_due = self._requested_at is None or observer_elapsed_s(self._requested_at, now) >= READ_INTERVAL_PERIODS * self._renew_s
        if is_due or self.standing is None:
            self._requested_at = now
            await self.observe(await self.coordinator.read(self.key_prefix, 2 * self._renew_s))
        self._raise_if_refused()

    async def observe(self, snapshot: Snapshot) -> None:
        """Judge the agent by a read of the group's keys. Raise `CoordinationError` unless it is admitted."""
        entry = snapshot.entries.get(owner_key(self._group))
        recorded_owner = "" if entry is None else entry.value[:MAX_OWNER_LENGTH].decode("ascii", errors="replace")
        if self.standing is not Standing.CONFIRMED or recorded_owner not in ("", self.evidence.recorded_owner):
            await self._judge(snapshot, recorded_owner)
        elif recorded_owner != self.evidence.recorded_owner:
            self.evidence = replace(self.evidence, recorded_owner=recorded_owner)
        self.on_verdict(self)
        self._raise_if_refused()

    async def _judge(self, snapshot: Snapshot, recorded_owner: str) -> None:
        heartbeats = self._other_heartbeats(snapshot)
        lease = snapshot.entries.get(lease_key(self._group))
        record = None if lease is None else decode_lease(lease.value)
        credentials = {node: heartbeat.credential for node, heartbeat in heartbeats.items()}
        evidence = Evidence(recorded_owner, frozenset(() if record is None else record.voters), credentials)
        if self._has_used_store is None and snapshot.entries and self._applicant().credential.owner not in evidence.owners:
            self._has_used_store = self._saved_store is not None and self._saved_store == await self.coordinator.identity()
        applicant = replace(self._applicant(), has_used_store=bool(self._has_used_store))
        now = self._clock.now()
        indexes = {node: snapshot.entries[member_key(self._group, node)].index for node in heartbeats}
        beating = frozenset(() if self._judged_at is None else (node for node in indexes if indexes[node] > self._indexes.get(node, 0)))
        elapsed_s = 0.0 if self._judged_at is None else observer_elapsed_s(self._judged_at, now)
        self._indexes = indexes
        self._judged_at = now
        self.evidence = evidence
        previous = self.standing
        self._watch = ownership.advance(self._watch, applicant, evidence, beating, elapsed_s, self._renew_s)
        if self.standing is not previous:
            self.refusal = self._describe(applicant.node, heartbeats)

    def _other_heartbeats(self, snapshot: Snapshot) -> dict[str, Heartbeat]:
        members = member_key(self._group, "")
        stored = {key.removeprefix(members): entry.value for key, entry in snapshot.entries.items() if key.startswith(members)}
        decoded = {node: decode_heartbeat(node, value) for node, value in stored.items()}
        return {node: entry for node, entry in decoded.items() if entry is not None and entry.member.incarnation != self._incarnation}

    def _describe(self, node: str, heartbeats: Mapping[str, Heartbeat]) -> str:
        group = self._group
        hosts = {name: clean(heartbeat.host) or "an unknown host" for name, heartbeat in heartbeats.items()}
        if self.standing is Standing.NAME_IN_DOUBT:
            return f"{node} is waiting a few seconds to see whether another agent still uses its name in {group}"
        if self.standing is Standing.OWNER_IN_DOUBT:
            return (
                f"{group} was formed on other hosts. {node} takes part once their agents have been silent for {ABANDONED_AFTER_S:g} s, "
                f"as after a restore. If this is a copy, do not wait. {REMEDY}"
            )
        if self.standing is Standing.NAME_IN_USE:
            return (
                f"the agent on {hosts.get(node, 'another host')} takes part in {group} as {node}, so this one does not. "
                f"To replace it, stop it and restart this agent. If this is another installation, separate the two. {REMEDY}"
            )
        if self.standing is Standing.FOREIGN:
            example = next((f", which runs on {hosts[name]}" for name in sorted(self.evidence.voters or hosts) if name in hosts), "")
            return f"in this coordinator, {group} belongs to another installation{example}. {REMEDY}"
        return ""

    def _raise_if_refused(self) -> None:
        if self.refusal:
            raise (ForeignGroup if self.standing is not None and self.standing.is_refused else AdmissionPending)(self.refusal)


class GuardedCoordinator:
    """Implements Coordinator by delegation, as long as every one of `admissions` admits the agent."""

    def __init__(self, inner: Coordinator, admissions: Sequence[Admission]) -> None:
        self.inner = inner
        self._admissions = admissions

    @property
    def description(self) -> str:
        return self.inner.description

    async def identity(self) -> str:
        await self._require()
        return await self.inner.identity()

    async def open_session(self, name: str) -> str:
        await self._require()
        return await self.inner.open_session(name)

    async def session_is_alive(self, session: str) -> bool:
        return await self.inner.session_is_alive(session)

    async def close_session(self, session: str) -> None:
        await self.inner.close_session(session)

    async def transact(self, transaction: Transaction, timeout_s: float) -> Committed | Refused:
        await self._require()
        return await self.inner.transact(transaction, timeout_s)

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:
        await self._require(key_prefix)
        return await self._observed(key_prefix, await self.inner.read(key_prefix, timeout_s))

    async def wait(self, key_prefix: str, index: int, timeout_s: float) -> Snapshot:
        await self._require()
        return await self._observed(key_prefix, await self.inner.wait(key_prefix, index, timeout_s))

    async def close(self) -> None:
        await self.inner.close()

    async def _require(self, being_read: str | None = None) -> None:
        """The first read of a group's own keys brings its verdict, so that a restarted leader needs no further request."""
        for admission in self._admissions:
            if admission.standing is not None or admission.key_prefix != being_read:
                await admission.require()

    async def _observed(self, key_prefix: str, snapshot: Snapshot) -> Snapshot:
        for admission in self._admissions:
            if admission.key_prefix == key_prefix:
                await admission.observe(snapshot)
        return snapshot
