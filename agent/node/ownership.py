"""Connects the admission to each group (coordination/admission.py) with this node's configuration, peer keys and state directory."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import structlog

from agent.configuration.model import Configuration
from agent.coordination.admission import Admission, AdmissionPending, ForeignGroup, GuardedCoordinator
from agent.coordination.coordinator import Coordinator
from agent.coordination.peers.keys import AcceptedKeys, load_peer_keys
from agent.decision import ownership
from agent.decision.lease import group_prefix, lease_key, owner_key
from agent.decision.ownership import Applicant, Credential, Standing
from agent.decision.transaction import Operation, Verb
from agent.decision.view import ServiceState
from agent.group.disk.state_directory import GroupState
from agent.group.runtime_state import GroupRuntimeState
from agent.node.wiring import open_coordinator
from agent.toolkit.clock import Clock
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.errors import ConfigurationError, CoordinationError
from agent.toolkit.files import StorageError, replace_file
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait

log = structlog.get_logger()

TIMEOUT_S = 5.0
READ_TIMEOUT_S = 2.0
POLL_S = 0.25


def guarded_groups(configuration: Configuration, node: str) -> list[str]:
    """Return the groups that show which installation a node belongs to: its own or, if it has none, all those in its file."""
    groups = configuration.groups_with_a_lease
    return [name for name, group in groups.items() if node in group.members or node in group.witnesses] or list(groups)


def _owner_file(configuration: Configuration, group: str, node: str) -> Path:
    return configuration.state_dir / node / "groups" / f"{group}.owner.json"


def _load_applicant(configuration: Configuration, group: str, node: str) -> tuple[Applicant, str | None]:
    """Return what the configuration and the state directory say about a node, and the coordinator that it has used. It blocks."""
    section = configuration.groups[group]
    nodes = frozenset((*section.members, *section.witnesses))
    places = {name: ownership.place_of(name, entry.address, entry.api) for name, entry in configuration.nodes.items()}
    file = _owner_file(configuration, group, node)
    owner = ""
    with contextlib.suppress(OSError, CodecError):
        owner = loads(str, file.read_bytes())
    credential = Credential(owner, places[node], tuple(places[name] for name in sorted(nodes)))
    store = None
    with contextlib.suppress(OSError, CodecError):
        store = loads(GroupState, (file.parent / f"{group}.json").read_bytes()).coordinator
    return Applicant(node, nodes, credential), store


class Ownership:
    """A running agent's admission to one group, in each of its coordinators. Create it at startup, because that reads files.

    The coordinators are named by their sites, or "" if there is only one.
    """

    def __init__(
        self,
        configuration: Configuration,
        group: str,
        node: str,
        coordinators: Mapping[str, Coordinator],
        *,
        clock: Clock,
        incarnation: str,
        peer_keys: AcceptedKeys | None,
    ) -> None:
        self._group = group
        self._clock = clock
        self._peer_keys = peer_keys
        self._file = _owner_file(configuration, group, node)
        self._saved, saved_store = _load_applicant(configuration, group, node)
        self._runtime_state: GroupRuntimeState | None = None
        self._recording: asyncio.Task[None] | None = None
        self._saving: asyncio.Task[None] | None = None
        self._logged = ""
        renew_s = configuration.groups[group].lease.renew
        self.admissions = {
            site: Admission(group, coordinator, clock, renew_s, incarnation=incarnation, applicant=self._applicant, saved_store=saved_store)
            for site, coordinator in coordinators.items()
        }
        for admission in self.admissions.values():
            admission.on_verdict = self._on_verdict

    @property
    def refusal(self) -> str:
        """Why one of the coordinators does not admit this agent, or ""."""
        return next((admission.refusal for admission in self.admissions.values() if admission.refusal), "")

    def attach(self, runtime_state: GroupRuntimeState) -> None:
        """Exchange facts with the group's control loop from now on."""
        self._runtime_state = runtime_state
        runtime_state.credential = self._published_credential
        runtime_state.refusal = lambda: self.admissions[runtime_state.group.active_site or ""].refusal

    async def close(self) -> None:
        await cancel_and_wait(self._recording, self._saving)

    def _credential(self) -> Credential:
        return replace(self._saved.credential, keys=ownership.fingerprints_of(() if self._peer_keys is None else self._peer_keys.keys))

    def _published_credential(self) -> Credential | None:
        is_confirmed = any(admission.standing is Standing.CONFIRMED for admission in self.admissions.values())
        return self._credential() if is_confirmed else None

    def _applicant(self) -> Applicant:
        applicant = replace(self._saved, credential=self._credential())
        if (state := self._runtime_state) is None:
            return applicant
        return replace(
            applicant,
            owns_its_name=state.fences.armed_epoch is not None,
            is_settled_leader=self._is_settled_leader(state),
            has_own_primary=state.is_unmanaged_primary and state.service.state is ServiceState.PRIMARY,
        )

    def _is_settled_leader(self, state: GroupRuntimeState) -> bool:
        lease = state.held_lease
        if lease is None or lease.acquired_at is None or state.went_back or state.service.state is not ServiceState.PRIMARY:
            return False
        now = self._clock.now()
        return observer_elapsed_s(lease.acquired_at, now) >= state.group.terms.ttl_s and not state.duplicate_names(now)

    def _on_verdict(self, admission: Admission) -> None:
        if admission.standing is not None and admission.standing.is_refused and admission.refusal != self._logged:
            self._logged = admission.refusal
            log.error("group.foreign", group=self._group, reason=admission.refusal)
        state = self._runtime_state
        if state is None or admission.refusal:
            return
        is_active = admission is self.admissions[state.group.active_site or ""]
        known_owner = self._saved.credential.owner
        recorded_owner = admission.evidence.recorded_owner
        if admission.standing is Standing.CONFIRMED and (not known_owner or (is_active and recorded_owner not in ("", known_owner))):
            owner = ownership.owner_to_adopt(self._applicant(), admission.evidence)
            self._saved = replace(self._saved, credential=replace(self._saved.credential, owner=owner))
            self._saving = asyncio.create_task(self._save(owner), name=f"{self._group} save the owner")
        is_recording = self._recording is not None and not self._recording.done()
        if is_active and not recorded_owner and not is_recording and state.session is not None and self._is_settled_leader(state):
            recording = self._record(admission.coordinator, state.session, known_owner or self._clock.nonce())
            self._recording = asyncio.create_task(recording, name=f"{self._group} record the owner")

    async def _record(self, coordinator: Coordinator, session: str, owner: str) -> None:
        """Record the owner, provided that this node still holds the lease. The next read shows the outcome."""
        is_leader = Operation(Verb.CHECK_SESSION, lease_key(self._group), session=session)
        create = Operation(Verb.CAS, owner_key(self._group), index=0, value=owner.encode())
        with contextlib.suppress(CoordinationError):
            await coordinator.transact((is_leader, create), TIMEOUT_S)
        await asyncio.sleep(TIMEOUT_S)  # limits the rate of attempts

    async def _save(self, owner: str) -> None:
        """Save the ID apart from the group's other state, whose writes a renewal waits for. The next run can do without it."""
        try:
            await asyncio.wait_for(in_thread(replace_file, self._file, dumps(owner), durable=True), TIMEOUT_S)
        except (StorageError, TimeoutError) as error:
            log.warning("owner.not_saved", group=self._group, reason=str(error) or "timed out")


async def open_guarded_coordinator(configuration: Configuration, group: str, node: str, clock: Clock, site: str | None) -> Coordinator:
    """Return a coordinator for a command, which refuses every request while the group belongs to another installation.

    Without the peer key, as on a host that is still being set up, that cannot be determined, and nothing is refused.
    """
    coordinator = await open_coordinator(configuration, clock, site)
    try:
        applicant, saved_store = await in_thread(_load_for_command, configuration, group, node)
    except ConfigurationError:
        return coordinator
    renew_s = configuration.groups[group].lease.renew
    admission = Admission(group, coordinator, clock, renew_s, incarnation="", applicant=lambda: applicant, saved_store=saved_store)
    return GuardedCoordinator(coordinator, (admission,))


def _load_for_command(configuration: Configuration, group: str, node: str) -> tuple[Applicant, str | None]:
    applicant, saved_store = _load_applicant(configuration, group, node)
    keys = () if configuration.api.peer_key_file is None else load_peer_keys(configuration.api.peer_key_file).keys
    credential = replace(applicant.credential, keys=ownership.fingerprints_of(keys))
    return replace(applicant, credential=credential, owns_its_name=True), saved_store  # this host's own agent may be running


async def foreign_groups(configuration: Configuration, node: str, clock: Clock) -> dict[str, str]:
    """Return the refusal of each group that would not admit this node's agent. A coordinator that is unreachable refuses nothing."""

    async def refusal_of(group: str) -> str:
        coordinator = await open_guarded_coordinator(configuration, group, node, clock, configuration.nodes[node].site)
        try:
            async for _ in Polling(TIMEOUT_S, POLL_S):  # the owner's agents may have to give a sign of life first
                with contextlib.suppress(AdmissionPending):
                    await coordinator.read(group_prefix(group), READ_TIMEOUT_S)
                    break
        except CoordinationError as error:
            return str(error) if isinstance(error, ForeignGroup) else ""
        finally:
            await coordinator.close()
        return ""

    groups = guarded_groups(configuration, node)
    return {group: refusal for group, refusal in zip(groups, await asyncio.gather(*map(refusal_of, groups)), strict=True) if refusal}
