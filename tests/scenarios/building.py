"""Build a complete View from a healthy base group and the differences that a scenario lists.

The base is the group `pg-main` with the members pg1 (the leader, in epoch 7), pg2 and pg3 (its standbys). The ttl is 5 s, and the lease was
renewed 0.3 s ago. Times are written as `0.3s ago` or `in 2s`, relative to the step that contains them. A time that is not given is recent
in every step. An unknown key is an error.
"""

from collections.abc import Container, Mapping
from dataclasses import dataclass, fields, replace
from typing import Any

from agent.decision.command import Command, HookRole, IntentOutcome, RejoinMode
from agent.decision.context import Context
from agent.decision.election.quorum import votes_needed
from agent.decision.findings import Finding
from agent.decision.group import Candidacy, Durability, FenceLayer, GroupSpec, OnCrash
from agent.decision.lease import (
    Acknowledged,
    Attempt,
    Debt,
    HeldLease,
    LeaseRecord,
    LeaseState,
    ObservedLease,
    Position,
    Promotion,
    Terms,
    encode_record,
)
from agent.decision.memory import Memory
from agent.decision.operator.order import Divergence, NodeEpochState
from agent.decision.preconditions import PreconditionReport
from agent.decision.promise import Promise
from agent.decision.situation import Situation
from agent.decision.transaction import Entry
from agent.decision.view import (
    Branch,
    CoordinationView,
    EndpointView,
    FenceView,
    InFlight,
    Intent,
    IntentKind,
    LastHookRun,
    LeaseView,
    LogicalSlots,
    MemberView,
    Observation,
    Outcome,
    PrimarySighting,
    ServiceState,
    ServiceView,
    StandbySite,
    Storage,
    View,
    VoteView,
)
from agent.engines.rules import ENGINES
from agent.toolkit.instant import Instant
from tests.scenarios.values import Section, resolve
from tests.scenarios.view_parts import (
    confirmations,
    endpoints,
    forced_epochs,
    instant,
    orders,
    override,
    own_member_view,
    receipts,
    replica,
    sites,
    vips,
    with_changes,
)

COMMAND_TYPES: Mapping[str, type[Command]] = {kind.stored_as: kind for kind in Command.__subclasses__() if hasattr(kind, "stored_as")}
"""The command classes by their stored names. `slots=True` creates each class twice, and the second one wins."""
LEASE_INDEX = 900
SYSTEM_IDENTIFIER = "7300000000000000001"
HISTORY = [[1, 1000], [2, 3000]]
PROMOTIONS = [[7, "pg1", 3, 2, 3000]]
RESERVED_PROMOTION = [7, "pg1", 4, 3, 0]
"""The next timeline number, which a leader reserves in advance. It has it both before a promotion and after a crash."""
DEFAULT_POSITION = [3, 5000]


@dataclass(frozen=True, slots=True)
class Scene:
    """The input of the decision core in one step."""

    view: View
    now: Instant


class SceneBuilder:
    """Builds the view of one step. The times in `given` must already be resolved to numbers."""

    def __init__(self, given: Mapping[str, Any], at_s: float) -> None:
        self.given = Section("given", given)
        self.at_s = at_s
        self.node: str = self.given.pop("node", "pg2")
        self.group = self._group(Section("group", self.given.pop("group", {})))
        raw_lease = self.given.pop("lease", {})
        self.needs_bootstrap = raw_lease == "none"
        self.lease_section = Section("lease", {"key": "absent"} if self.needs_bootstrap else raw_lease)
        self.key = self.lease_section.pop("key", "present")
        self.lease_changed_at = self._instant_or_default(self.lease_section.pop("moved"), 0.3)
        self.wait_s = self.lease_section.pop("wait")
        self.index: int = self.lease_section.pop("index", LEASE_INDEX)
        self.locked_by = self.lease_section.pop("locked_by", "default")
        self.record = self._record(self.lease_section)
        self.lease_section.close()

    # ------------------------------------------------------------------ helpers

    def _instant_or_default(self, value: float | None, default_ago_s: float) -> Instant:
        return instant(self.at_s - default_ago_s if value is None else value)

    def _optional_instant(self, value: float | None) -> Instant | None:
        return None if value is None else instant(value)

    @property
    def session(self) -> str | None:
        return None if self._session == "none" else self._session

    # ------------------------------------------------------------------ the group and its lease record

    def _group(self, section: Section) -> GroupSpec:
        members = section.pop("members", {"pg1": {"priority": 100}, "pg2": {"priority": 90}, "pg3": {"priority": 80}})
        spec = GroupSpec(
            name="pg-main",
            engine=section.pop("engine", "postgres"),
            members={name: Candidacy(**(c or {})) for name, c in members.items()},
            witnesses=tuple(section.pop("witnesses", ())),
            terms=Terms(section.pop("ttl", 5.0), section.pop("fence_budget", 0.5)),
            renew_s=section.pop("renew", 1.0),
            patience_s=section.pop("patience", 10.0),
            durability=Durability(section.pop("durability", "async")),
            max_lag_bytes=section.pop("max_lag", 1000),
            on_crash=OnCrash(section.pop("on_crash", "failover")),
            restart_timeout_s=section.pop("restart_timeout", 10.0),
            sync_timeout_s=section.pop("sync_timeout", 3.0),
            cooldown_s=section.pop("cooldown", 60.0),
            forced_takeovers=section.pop("forced_takeovers", 3),
            remote_fence=section.pop("remote_fence", default=False),
            preempt_after_s=section.pop("preempt_after"),
            hooks=frozenset(HookRole(role) for role in section.pop("hooks", ())),
            dns_ttl_s=section.pop("dns_ttl", 0.0),
            failsafe=section.pop("failsafe", default=False),
            required_fences=frozenset(FenceLayer(f) for f in section.pop("fences", ("seal", "watchdog"))),
            sites=sites(section.pop("sites")),
        )
        section.close()
        return spec.with_active_site(spec.active_site)

    def _record(self, section: Section) -> LeaseRecord:
        is_sync = self.group.durability is Durability.SYNC
        sync_set = section.pop("sync_set", ["pg2"] if is_sync else None)
        final_position = section.pop("final_position")
        wrote_to = section.pop("wrote_to")
        required = section.pop("required")
        voters = tuple(section.pop("voters", self.group.voters))
        holder = section.pop("holder", "pg1")
        return LeaseRecord(
            group="pg-main",
            holder=holder,
            incarnation=section.pop("incarnation", f"boot-{holder}"),
            epoch=section.pop("epoch", 7),
            sequence=section.pop("sequence", 40),
            nonce=section.pop("nonce", "n40"),
            terms=Terms(section.pop("ttl", self.group.terms.ttl_s), section.pop("fence_budget", self.group.terms.fence_budget_s)),
            state=LeaseState(section.pop("state", "held")),
            voters=voters,
            votes_needed=section.pop("votes_needed", votes_needed(len(voters))),
            sync_set=None if sync_set is None else tuple(sync_set),
            had_all=tuple(section.pop("had_all", [])),
            promotions=tuple(
                Promotion(*p) for p in section.pop("promotions", PROMOTIONS + ([RESERVED_PROMOTION] if self.node == holder else []))
            ),
            paused=section.pop("paused", default=False),
            heir=section.pop("heir"),
            lost_bytes=section.pop("lost_bytes"),
            final_position=None if final_position is None else Position(*final_position),
            wrote_to=None if wrote_to is None else Position(*wrote_to),
            required=None if required is None else Position(*required),
            debts=tuple(Debt(*debt) for debt in section.pop("debts", [])),
            forced_epochs=tuple(section.pop("forced_epochs", [])),
            shared=section.pop("shared", self.group.shared_settings),
            system_identifier=section.pop("system_identifier", SYSTEM_IDENTIFIER),
            cause=section.pop("cause", "the last failover"),
            overrides=tuple(override(raw_fields) for raw_fields in section.pop("overrides", [])),
            acknowledged=Acknowledged(*section.pop("acknowledged")) if section.has("acknowledged") else None,
        )

    def _lease(self) -> LeaseView:
        if self.key == "absent":
            return LeaseView()
        if self.locked_by != "default":
            session = self.locked_by
        elif self.record.state is LeaseState.VACATED:
            session = None
        else:
            session = f"s-{self.record.holder}"
        entry = Entry(encode_record(self.record), self.index, None if session == "none" else session)
        if self.key == "unreadable":
            return LeaseView(exists=True, entry=replace(entry, value=b"?"))
        wait_s = self.record.terms.takeover_wait_s
        observed_lease = ObservedLease(
            self.record.epoch, self.record.sequence, self.index, self.lease_changed_at, wait_s, max(wait_s, self.wait_s or 0.0)
        )
        return LeaseView(exists=True, record=self.record, entry=entry, observed_lease=observed_lease)

    def _held_lease(self, raw: Any) -> HeldLease | None:
        is_holder = self.record.holder == self.node and self.record.state is LeaseState.HELD and not self.needs_bootstrap
        if raw == "none" or (raw is None and not is_holder):
            return None
        section = Section("held_lease", raw or {})
        adopted_deadline = section.pop("adopted_deadline")
        sent = section.pop("sent")
        confirmed = Section("held_lease.record", section.pop("record", {}))
        record = with_changes(self.record, confirmed)
        held_lease = HeldLease(
            record=record,
            index=section.pop("index", self.index),
            session=section.pop("session", f"s-{self.node}"),
            confirmed_sent_at=None if sent == "unknown" else self._instant_or_default(sent, 0.3),
            adopted_deadline=self._optional_instant(adopted_deadline),
            attempts=tuple(self._attempt(record, n, a) for n, a in enumerate(section.pop("attempts", []), start=1)),
            acquired_at=self._instant_or_default(section.pop("began"), 100.0),
            promises=tuple((name, instant(requested_at)) for name, requested_at in section.pop("promises", {}).items()),
            extended_at=self._optional_instant(section.pop("promised")),
            last_round_at=self._optional_instant(section.pop("asked")),
        )
        section.close()
        return held_lease

    def _promise(self, raw: Mapping[str, Any] | None) -> Promise | None:
        if raw is None:
            return None
        section = Section("promise", raw)
        epoch = section.pop("epoch", self.record.epoch)
        wait_s = section.pop("wait", self.group.terms.takeover_wait_s)
        promise = Promise(
            None if epoch == "any" else epoch, section.pop("holder", "pg1"), wait_s, self._instant_or_default(section.pop("given"), 0.1)
        )
        section.close()
        return promise

    def _attempt(self, record: LeaseRecord, number: int, raw: Any) -> Attempt:
        section = Section("attempt", raw)
        sent = self._instant_or_default(section.pop("sent"), 0.1)
        attempted = with_changes(replace(record, sequence=record.sequence + number, nonce=f"n{record.sequence + number}"), section)
        return Attempt(attempted, sent)

    # ------------------------------------------------------------------ this node

    def _service(self, section: Section, is_leader: bool) -> ServiceView:
        is_member = self.node in self.group.members
        if is_leader:
            default_state = "primary"
        elif is_member and not self.needs_bootstrap:
            default_state = "standby"
        else:
            default_state = "unknown"
        state = ServiceState(section.pop("state", default_state))
        is_running = state in (ServiceState.PRIMARY, ServiceState.STANDBY)
        position = section.pop("position", DEFAULT_POSITION if is_member else None)
        is_following = state is ServiceState.STANDBY and not is_leader and self.record.holder != self.node and not self.needs_bootstrap
        upstream = section.pop("upstream", self.record.holder if is_following else None)
        sync_set = list(self.record.sync_set or ())
        replicas = section.pop("replicas", self._replicas(sync_set) if state is ServiceState.PRIMARY else [])
        polled_at = self._instant_or_default(section.pop("seen"), 0.05)
        view = ServiceView(
            state=state,
            logical_slots=_logical_slots(section.pop("logical_slots")),
            polled_at=polled_at,
            since=self._instant_or_default(section.pop("since"), 100.0),
            sentence=section.pop("sentence", ""),
            initialised=section.pop("initialised", is_member),
            position=None if position is None or position == "none" else Position(*position),
            history=tuple(Branch(*b) for b in section.pop("history", HISTORY if is_member else [])),
            system_identifier=section.pop("system_identifier", SYSTEM_IDENTIFIER if is_member else None),
            upstream=None if upstream == "none" else upstream,
            receiving=section.pop("receiving", is_running and is_following and upstream not in (None, "none")),
            needs_removed_wal=section.pop("is_stranded", default=False),
            stopped_for_epoch=section.pop("stopped_for_epoch"),
            sealed=section.pop("sealed", is_member),
            sync_names=tuple(section.pop("sync_names", sync_set if state is ServiceState.PRIMARY else [])),
            sync_effective_lsn=section.pop("sync_effective_lsn", 4000 if state is ServiceState.PRIMARY and sync_set else None),
            replicas=tuple(replica(r, polled_at) for r in replicas),
            promoted_timelines=tuple((e, t) for e, t in section.pop("own_timelines", [])),
            unhealthy_reason=section.pop("unwell", ""),
            restart_reason=section.pop("must_restart", ""),
            replication_id=section.pop("replication_id", ""),
            is_reloaded=section.pop("is_reloaded", default=False),
            is_append_only=section.pop("is_append_only", default=False),
            is_position_final=section.pop("is_position_final", default=False),
            was_primary_before_bootstrap=section.pop("took_writes", default=False),
            archived_timeline=section.pop("archived_timeline", 0),
            is_busy=section.pop("is_busy", default=False),
            is_stopping=section.pop("is_stopping", default=False),
            is_waiting_for_disk=section.pop("is_waiting_for_disk", default=False),
            pending_restore=section.pop("pending_restore", ""),
        )
        section.close()
        return view

    def _replicas(self, sync_set: list[str]) -> list[dict[str, Any]]:
        return [{"name": n, "sync": n in sync_set} for n in self.group.members if n != self.node]

    def _fences(self, section: Section, held_lease: HeldLease | None) -> FenceView:
        armed = section.pop("armed", "default")
        epoch = None if held_lease is None or armed == "none" else held_lease.epoch
        deadline = None if held_lease is None or epoch is None else held_lease.deadline
        if isinstance(armed, Mapping):
            epoch = armed["epoch"]
            deadline = instant(armed["deadline"])
        available = frozenset(FenceLayer(f) for f in section.pop("standing", [f.value for f in self.group.required_fences]))
        restarted = section.pop("watchdog_restarted", "none")
        fences = FenceView(
            available=available,
            watchdog_alive=section.pop("watchdog_alive", default=True),
            armed_epoch=epoch,
            armed_deadline=deadline,
            watchdog_refusal=section.pop("refused", ""),
            paused=section.pop("paused", self.record.paused and held_lease is not None),
            kernel_epoch=section.pop("kernel_epoch", epoch if FenceLayer.KERNEL in available else None),
            kernel_problem=section.pop("kernel_problem", ""),
            watchdog_restarted_at=None if restarted == "none" else instant(restarted),
            suspendable_epoch=epoch if section.pop("suspendable", default=False) else None,
            is_suspended=section.pop("suspended", default=False),
        )
        section.close()
        return fences

    def _observation(self, raw: Any, is_leader: bool) -> Observation | None:
        if raw == "none" or (raw is None and (is_leader or self.needs_bootstrap or self.record.holder == self.node)):
            return None
        section = Section("observation", raw or {})
        writable = section.pop("writable", default=True)
        observation = Observation(
            node=section.pop("node", self.record.holder),
            epoch=section.pop("epoch", self.record.epoch),
            writable=None if writable == "unknown" else writable,
            probed_at=self._instant_or_default(section.pop("asked"), 0.1),
            since=self._instant_or_default(section.pop("since"), 60.0),
            sentence=section.pop("sentence", "it answers"),
        )
        section.close()
        return observation

    # ------------------------------------------------------------------ the other nodes

    def _members(self, raw: Mapping[str, Any], service: ServiceView, confirmed_nodes: Container[str]) -> dict[str, MemberView]:
        """Return the heartbeats by node. A node in `confirmed_nodes` has sent a bootstrap confirmation, so it has a heartbeat too."""
        members = {}
        for name in self.group.voters:
            has_never_reported = self.needs_bootstrap and name not in raw and name not in confirmed_nodes and name != self.node
            if raw.get(name) == "none" or has_never_reported:
                continue
            members[name] = self._member(name, Section(f"members.{name}", raw.get(name, {})))
        members[self.node] = own_member_view(self.node, service, self.at_s, members.get(self.node))
        return members

    def _member(self, name: str, section: Section) -> MemberView:
        is_member = name in self.group.members
        is_holder = name == self.record.holder and not self.needs_bootstrap
        holder_state = "primary" if self.record.state is LeaseState.HELD else "down"
        member_state = holder_state if is_holder else "standby"
        state = ServiceState(section.pop("state", member_state if is_member else "unknown"))
        is_following = state is ServiceState.STANDBY and not is_holder and not self.needs_bootstrap
        position = section.pop("position", DEFAULT_POSITION if is_member else None)
        upstream = section.pop("upstream", self.record.holder if is_following else None)
        leader_position = section.pop("leader_wrote_to")
        member = MemberView(
            name=name,
            heartbeat_at=self._instant_or_default(section.pop("heard"), 0.2),
            incarnation=f"boot-{name}",
            state=state,
            position=None if position in (None, "none") else Position(*position),
            history=tuple(Branch(*b) for b in section.pop("history", HISTORY if is_member else [])),
            stopped_for_epoch=section.pop("stopped_for_epoch"),
            upstream=None if upstream == "none" else upstream,
            receiving=section.pop("receiving", upstream not in (None, "none")),
            system_identifier=section.pop("system_identifier", SYSTEM_IDENTIFIER if is_member else None),
            problem=section.pop("problem", ""),
            paused_epoch=self.record.epoch if self.record.paused else None,
            sightings=tuple(PrimarySighting(*sighting) for sighting in section.pop("sightings", [])),
            shared_settings=tuple(section.pop("shared", [self.group.shared_settings])),
            promised_epoch=section.pop("promised_epoch"),
            leader_wrote_to=None if leader_position is None else Position(*leader_position),
            highest_epoch=section.pop("highest_epoch", 0),
            is_reloaded=section.pop("is_reloaded", default=False),
            is_append_only=section.pop("is_append_only", default=False),
            is_delayed=section.pop("is_delayed", default=False),
            pending_restore=section.pop("pending_restore", ""),
            endpoints=tuple(EndpointView("dns db", self.record.epoch, points_here) for points_here in section.pop("points_here", [])),
            has_duplicate_name=section.pop("has_duplicate_name", default=False),
            is_shutting_down=section.pop("is_shutting_down", default=False),
            is_stopping=section.pop("is_stopping", default=False),
            successor=section.pop("successor", ""),
            replay_lag_bytes=section.pop("replay_lag_bytes"),
            logical_slots=_logical_slots(section.pop("logical_slots")),
            is_too_old=section.pop("is_too_old", default=False),
            epoch_state=self._epoch_state(name, section),
            consent=section.pop("consent", ""),
            diverged=Divergence("it has more") if section.pop("diverged", default=False) else None,
            storage=Storage(*section.pop("storage")) if section.has("storage") else None,
            last_write_wall_s=section.pop("last_write_wall_s"),
            preconditions=_preconditions(name, section.pop("preconditions")),
        )
        section.close()
        return member

    def _standby_site(self, raw: Mapping[str, Any]) -> StandbySite | None:
        """Return the state of the standby site's coordinator, or None if the group has no standby site.

        `raw` has the same keys as a scenario step. By default the site has no lease and the default heartbeats.
        """
        if self.group.sites is None or self.group.active_site is None:
            return None
        section = Section("standby_site", raw)
        site = min({*self.group.sites.of.values()} - {self.group.active_site})
        contact = self._instant_or_default(section.pop("contact"), 0.5)
        standby_view = build(
            {"node": self.node, "lease": {"key": "absent"}, **{key: raw[key] for key in raw.keys() - {"contact"}}}, self.at_s
        ).view
        return StandbySite(site, standby_view.coordination, standby_view.lease, standby_view.members, contact)

    def _epoch_state(self, name: str, section: Section) -> NodeEpochState:
        epoch = section.pop("knows_epoch", self.record.epoch)
        is_holder = name == self.record.holder
        is_leader = section.pop("leads", is_holder and not self.record.paused)
        return NodeEpochState(epoch, DEFAULT_POSITION[0], self.group.voters, self.record.wrote_to, was_primary=is_holder, leads=is_leader)

    def _votes(self, raw: Mapping[str, Any]) -> dict[str, VoteView]:
        votes = {}
        for number, (voter, raw_fields) in enumerate(raw.items()):
            section = Section(f"votes.{voter}", {"down": raw_fields == "down"} if isinstance(raw_fields, str) else raw_fields)
            votes[voter] = VoteView(
                voter,
                section.pop("index", 700 + number),
                section.pop("epoch", self.record.epoch),
                section.pop("down", default=True),
                "seen",
            )
            section.close()
        return votes

    def _intents(self, raw: list[Mapping[str, Any]]) -> tuple[Intent, ...]:
        intents = []
        for number, raw_fields in enumerate(raw):
            section = Section("intent", raw_fields)
            intents.append(
                Intent(
                    identity=section.pop("identity", f"i{number}"),
                    index=section.pop("index", 800 + number),
                    kind=IntentKind(section.pop("kind")),
                    node=section.pop("to"),
                    epoch=section.pop("epoch", self.record.epoch),
                    who="ada",
                    why="maintenance",
                    seen_at=self._instant_or_default(section.pop("seen"), 0.1),
                )
            )
            section.close()
        return tuple(intents)

    # ------------------------------------------------------------------ commands

    def command(self, name: str, raw_fields: Mapping[str, Any]) -> Command:
        """Return the command `name`, with default values for the fields that the scenario does not set."""
        command_type = COMMAND_TYPES[name]
        defaults: dict[str, Any] = {
            "epoch": self.record.epoch,
            "record": self.record,
            "confirmations": (),
            "votes": (),
            "cause": "",
            "evidence": "",
            "replaced_entry": Entry(b"", self.index),
            "relock_entry": None,
            "down": True,
            "expected_index": 0,
            "leader": self.record.holder,
            "mode": RejoinMode(raw_fields.get("mode", "rewind")),
            "sync_names": tuple(raw_fields["sync_names"]) if "sync_names" in raw_fields else None,
            "source": "pg3",
            "lsn": 0,
            "awaits_stream_end": False,
            "known_promotions": (),
            "may_start_alone": False,
            "names": (),
            "identity": "i0",
            "index": 800,
            "outcome": IntentOutcome.DONE,
            "sentence": "",
            "role": HookRole(raw_fields.get("role", "elected")),
            "debts": self.record.debts,
            "node": self.record.holder,
            "led_epoch": self.record.epoch,
            "wrote_to": Position(*DEFAULT_POSITION),
            "required": None,
            "awaited_standbys": (),
            "immediate": False,
            "older_than_s": 0.0,
            "is_final": raw_fields.get("is_final", True),
            "site": "west",
            "order": raw_fields.get("order", ""),
            **{
                flag: raw_fields.get(flag, False)
                for flag in ("releases_lease", "saves_data", "pauses_clients", "isolated", "finish_recovery", "keeps_lease")
            },
            "keeps_files": False,
            "successor": raw_fields.get("successor", ""),
            "position": Position(*raw_fields["position"]) if "position" in raw_fields else None,
        }
        arguments = {f.name: defaults[f.name] for f in fields(command_type)}
        if "record" in raw_fields and "record" in arguments:
            arguments["record"] = with_changes(self.record, Section(f"{name}.record", raw_fields["record"]))
        for key in ("epoch", "cause", "leader", "down"):
            if key in raw_fields:
                arguments[key] = raw_fields[key]
        if "names" in raw_fields:
            arguments["names"] = tuple(raw_fields["names"])
        return command_type(**arguments)

    def _in_flight(self, raw: list[Any]) -> tuple[InFlight, ...]:
        named = [(item, {}) if isinstance(item, str) else next(iter(item.items())) for item in raw]
        return tuple(
            InFlight(self.command(name, raw_fields), self._instant_or_default(raw_fields.get("since"), 0.1)) for name, raw_fields in named
        )

    def _outcomes(self, raw: Mapping[str, Any]) -> dict[str, Outcome]:
        outcomes = {}
        for name, raw_fields in raw.items():
            section = Section(f"outcomes.{name}", raw_fields)
            ok = section.pop("ok", default=True)
            outcomes[name] = Outcome(
                command=self.command(name, section.pop("command", {})),
                ok=ok,
                ended_at=self._instant_or_default(section.pop("ended"), 0.1),
                sentence="",
                failures=section.pop("failures", 0 if ok else 1),
            )
            section.close()
        return outcomes

    # ------------------------------------------------------------------ the complete scene

    def scene(self) -> Scene:
        """Return the view and the time at which it is seen."""
        pop = self.given.pop
        self._session = pop("session", f"s-{self.node}")
        held_lease = self._held_lease(pop("held_lease"))
        is_leader = held_lease is not None
        service = self._service(Section("service", pop("service", {})), is_leader)
        last_read_at = pop("last_read_at")
        refusal = pop("refusal", "")
        last_hook_run = pop("last_hook_run")
        words = confirmations(pop("confirmations", {}), DEFAULT_POSITION, SYSTEM_IDENTIFIER, HISTORY)
        view = View(
            node=self.node,
            incarnation=f"boot-{self.node}",
            group=self.group,
            coordination=CoordinationView(
                last_read_at=None if last_read_at == "never" else self._instant_or_default(last_read_at, 0.1),
                session=self.session,
                is_read_stale=pop("lags", default=False),
                went_back=pop("went_back", default=False),
                refusal=refusal,
                leaves_service_alone=bool(refusal),
                connected_since=self._instant_or_default(pop("connected_since"), 3600.0),
                highest_reported_epoch=pop("highest_reported_epoch", 0),
                highest_reported_sequence=pop("highest_reported_sequence", 0),
            ),
            lease=self._lease(),
            held_lease=held_lease,
            service=service,
            fences=self._fences(Section("fences", pop("fences", {})), held_lease),
            observation=self._observation(pop("observation"), is_leader),
            members=self._members(pop("members", {}), service, words),
            votes=self._votes(pop("votes", {})),
            confirmations=words,
            orders=orders(pop("orders", []), self._instant_or_default),
            joined_epoch=pop("joined_epoch", 1),
            intents=self._intents(pop("intents", [])),
            in_flight=self._in_flight(pop("in_flight", [])),
            outcomes=self._outcomes(pop("outcomes", {})),
            highest_epoch=pop("highest_epoch", 0 if self.needs_bootstrap else self.record.epoch),
            undecided_takeover_index=pop("undecided_takeover_index"),
            promise=self._promise(pop("promise")),
            vote_is_uncertain=pop("vote_is_uncertain", default=False),
            shutdown_since=self._optional_instant(pop("shutdown")),
            is_agent_starting=bool(pop("agent_starting")),
            vips=vips(pop("vips", []), self._optional_instant),
            endpoints=endpoints(pop("endpoints", [])),
            last_hook_run=None if last_hook_run is None else LastHookRun(last_hook_run["epoch"], HookRole(last_hook_run["role"])),
            receipts=receipts(pop("receipts", {})),
            forced_epochs=forced_epochs(self.record, pop("forced", {}), self.at_s),
            standby_site=self._standby_site(pop("standby_site", {})),
            active_at=self._optional_instant(pop("active_at")),
            move_epoch=pop("move_epoch", 0),
        )
        self.given.close()
        return Scene(view, instant(self.at_s))


def build(given: Mapping[str, Any], at_s: float = 0.0) -> Scene:
    """Return the view and the current time for one scenario step. The times in `given` must already be resolved to numbers."""
    return SceneBuilder(given, at_s).scene()


def scene(given: Mapping[str, Any] | None = None) -> Scene:
    """Return a scene at second 0. `given` is written as in a scenario file."""
    return build(resolve(given or {}, 0.0))


def memory(raw_fields: Mapping[str, Any]) -> Memory:
    """Return the Memory that the `memory` section of a scenario describes."""
    section = Section("memory", raw_fields)
    names = {f.name for f in fields(Memory)} - {"situation", "last_primary_epoch"}
    times = {name: instant(section.pop(name)) for name in sorted(names) if section.has(name)}
    result = Memory(situation=Situation(section.pop("situation", "unformed")), **times)
    section.close()
    return result


def context(given: Mapping[str, Any] | None = None, at_s: float = 0.0, **memory_times: float) -> Context:
    """Return a decision context. `given` is written as in a scenario file.

    The other keyword arguments set the times in the memory, in seconds since the start.
    """
    built_scene = build(resolve(given or {}, at_s), at_s)
    return Context(built_scene.view, memory(memory_times), ENGINES[built_scene.view.group.engine], built_scene.now)


def _logical_slots(names: list[str] | None) -> LogicalSlots | None:
    return None if names is None else LogicalSlots(tuple(names), is_managed=True)


def _preconditions(node: str, raw: Mapping[str, Any] | None) -> PreconditionReport | None:
    """`unfit` is the member against which the node reports a failure. With `has_tested`, it has tested for the first request."""
    if raw is None:
        return None
    failure = Finding("port", node, "failed", "critical", sentence="it is closed", member=raw.get("unfit", ""))
    if raw.get("differs"):
        failure = Finding("same_settings", node, "failed", "warning", member=node)
    return PreconditionReport((failure,) if failure.member else (), tested_for="i0" if raw.get("has_tested") else "")
