"""Build a complete View from a healthy base group and the differences that a scenario lists.

The base is the group `pg-main` with the members pg1 (the leader, in epoch 7), pg2 and pg3 (its standbys). The ttl is 5 s, and the lease was
renewed 0.3 s ago. Times are written as `0.3s ago` or `in 2s`, relative to the step that contains them. A time that is not given is recent
in every step. An unknown key is an error.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass, fields, replace
from typing import Any

from agent.decision.command import Command, HookRole, IntentOutcome, RejoinMode
from agent.decision.context import Context
from agent.decision.failsafe import Promise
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
from agent.decision.order import Divergence, NodeEpochState
from agent.decision.quorum import votes_needed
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
from tests.scenarios.pieces import (
    changed,
    endpoints,
    forced,
    instant,
    orders,
    override,
    own_member,
    receipts,
    replica,
    routes,
    sites,
    word_views,
)
from tests.scenarios.words import Words, resolve

KINDS: Mapping[str, type[Command]] = {kind.stored_as: kind for kind in Command.__subclasses__() if hasattr(kind, "stored_as")}
"""The command classes by their stored names. `slots=True` creates each class twice, and the second one wins."""
INDEX = 900
SYSTEM = "7300000000000000001"
HISTORY = [[1, 1000], [2, 3000]]
PROMOTIONS = [[7, "pg1", 3, 2, 3000]]
RESERVED = [7, "pg1", 4, 3, 0]
"""The next timeline number, which a leader reserves in advance. It has it both before a promotion and after a crash."""
HERE = [3, 5000]


@dataclass(frozen=True, slots=True)
class Scene:
    """The input of the decision core in one step."""

    view: View
    now: Instant


class Builder:
    """Builds the view of one step. The times in `given` must already be resolved to numbers."""

    def __init__(self, given: Mapping[str, Any], at_s: float) -> None:
        self.given = Words("given", given)
        self.at_s = at_s
        self.node: str = self.given.take("node", "pg2")
        self.group = self._group(Words("group", self.given.take("group", {})))
        raw_lease = self.given.take("lease", {})
        self.never_formed = raw_lease == "none"
        self.lease_words = Words("lease", {"key": "absent"} if self.never_formed else raw_lease)
        self.key = self.lease_words.take("key", "present")
        self.moved = self._when(self.lease_words.take("moved"), 0.3)
        self.wait_s = self.lease_words.take("wait")
        self.index: int = self.lease_words.take("index", INDEX)
        self.locked_by = self.lease_words.take("locked_by", "default")
        self.record = self._record(self.lease_words)
        self.lease_words.close()

    # ------------------------------------------------------------------ helpers

    def _when(self, value: float | None, default_ago_s: float) -> Instant:
        return instant(self.at_s - default_ago_s if value is None else value)

    def _maybe(self, value: float | None) -> Instant | None:
        return None if value is None else instant(value)

    @property
    def session(self) -> str | None:
        return None if self._session == "none" else self._session

    # ------------------------------------------------------------------ the group and its lease record

    def _group(self, words: Words) -> GroupSpec:
        members = words.take("members", {"pg1": {"priority": 100}, "pg2": {"priority": 90}, "pg3": {"priority": 80}})
        spec = GroupSpec(
            name="pg-main",
            engine=words.take("engine", "postgres"),
            members={name: Candidacy(**(c or {})) for name, c in members.items()},
            witnesses=tuple(words.take("witnesses", ())),
            terms=Terms(words.take("ttl", 5.0), words.take("fence_budget", 0.5)),
            renew_s=words.take("renew", 1.0),
            patience_s=words.take("patience", 10.0),
            durability=Durability(words.take("durability", "async")),
            max_lag_bytes=words.take("max_lag", 1000),
            on_crash=OnCrash(words.take("on_crash", "failover")),
            restart_timeout_s=words.take("restart_timeout", 10.0),
            sync_timeout_s=words.take("sync_timeout", 3.0),
            cooldown_s=words.take("cooldown", 60.0),
            forced_takeovers=words.take("forced_takeovers", 3),
            remote_fence=words.take("remote_fence", default=False),
            preempt_after_s=words.take("preempt_after"),
            hooks=frozenset(HookRole(role) for role in words.take("hooks", ())),
            dns_ttl_s=words.take("dns_ttl", 0.0),
            failsafe=words.take("failsafe", default=False),
            required_fences=frozenset(FenceLayer(f) for f in words.take("fences", ("seal", "watchdog"))),
            sites=sites(words.take("sites")),
        )
        words.close()
        return spec.with_active_site(spec.active_site)

    def _record(self, words: Words) -> LeaseRecord:
        is_sync = self.group.durability is Durability.SYNC
        set_ = words.take("sync_set", ["pg2"] if is_sync else None)
        final = words.take("final_position")
        wrote_to = words.take("wrote_to")
        voters = tuple(words.take("voters", self.group.voters))
        holder = words.take("holder", "pg1")
        return LeaseRecord(
            group="pg-main",
            holder=holder,
            incarnation=words.take("incarnation", f"boot-{holder}"),
            epoch=words.take("epoch", 7),
            sequence=words.take("sequence", 40),
            nonce=words.take("nonce", "n40"),
            terms=Terms(words.take("ttl", self.group.terms.ttl_s), words.take("fence_budget", self.group.terms.fence_budget_s)),
            state=LeaseState(words.take("state", "held")),
            voters=voters,
            votes_needed=words.take("votes_needed", votes_needed(len(voters))),
            sync_set=None if set_ is None else tuple(set_),
            had_all=tuple(words.take("had_all", [])),
            promotions=tuple(Promotion(*p) for p in words.take("promotions", PROMOTIONS + ([RESERVED] if self.node == holder else []))),
            paused=words.take("paused", default=False),
            heir=words.take("heir"),
            final_position=None if final is None else Position(*final),
            wrote_to=None if wrote_to is None else Position(*wrote_to),
            debts=tuple(Debt(*debt) for debt in words.take("debts", [])),
            forced_epochs=tuple(words.take("forced_epochs", [])),
            shared=words.take("shared", self.group.shared_settings),
            system_identifier=words.take("system_identifier", SYSTEM),
            cause=words.take("cause", "the last failover"),
            overrides=tuple(override(said) for said in words.take("overrides", [])),
            acknowledged=Acknowledged(*words.take("acknowledged")) if words.has("acknowledged") else None,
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
            self.record.epoch, self.record.sequence, self.index, self.moved, wait_s, max(wait_s, self.wait_s or 0.0)
        )
        return LeaseView(exists=True, record=self.record, entry=entry, observed_lease=observed_lease)

    def _tenure(self, raw: Any) -> HeldLease | None:
        holds = self.record.holder == self.node and self.record.state is LeaseState.HELD and not self.never_formed
        if raw == "none" or (raw is None and not holds):
            return None
        words = Words("held_lease", raw or {})
        adopted = words.take("adopted_deadline")
        sent = words.take("sent")
        confirmed = Words("held_lease.record", words.take("record", {}))
        record = changed(self.record, confirmed)
        held_lease = HeldLease(
            record=record,
            index=words.take("index", self.index),
            session=words.take("session", f"s-{self.node}"),
            confirmed_sent_at=None if sent == "unknown" else self._when(sent, 0.3),
            adopted_deadline=self._maybe(adopted),
            attempts=tuple(self._attempt(record, n, a) for n, a in enumerate(words.take("attempts", []), start=1)),
            acquired_at=self._when(words.take("began"), 100.0),
            promises=tuple((name, instant(asked)) for name, asked in words.take("promises", {}).items()),
            extended_at=self._maybe(words.take("promised")),
            last_round_at=self._maybe(words.take("asked")),
        )
        words.close()
        return held_lease

    def _promise(self, raw: Mapping[str, Any] | None) -> Promise | None:
        if raw is None:
            return None
        words = Words("promise", raw)
        epoch = words.take("epoch", self.record.epoch)
        wait_s = words.take("wait", self.group.terms.takeover_wait_s)
        promise = Promise(None if epoch == "any" else epoch, words.take("holder", "pg1"), wait_s, self._when(words.take("given"), 0.1))
        words.close()
        return promise

    def _attempt(self, record: LeaseRecord, number: int, raw: Any) -> Attempt:
        words = Words("attempt", raw)
        sent = self._when(words.take("sent"), 0.1)
        attempted = changed(replace(record, sequence=record.sequence + number, nonce=f"n{record.sequence + number}"), words)
        return Attempt(attempted, sent)

    # ------------------------------------------------------------------ this node

    def _service(self, words: Words, leads: bool) -> ServiceView:
        member = self.node in self.group.members
        if leads:
            default = "primary"
        elif member and not self.never_formed:
            default = "standby"
        else:
            default = "unknown"
        state = ServiceState(words.take("state", default))
        alive = state in (ServiceState.PRIMARY, ServiceState.STANDBY)
        position = words.take("position", HERE if member else None)
        follows = state is ServiceState.STANDBY and not leads and self.record.holder != self.node and not self.never_formed
        upstream = words.take("upstream", self.record.holder if follows else None)
        set_ = list(self.record.sync_set or ())
        replicas = words.take("replicas", self._replicas(set_) if state is ServiceState.PRIMARY else [])
        seen = self._when(words.take("seen"), 0.05)
        view = ServiceView(
            state=state,
            polled_at=seen,
            since=self._when(words.take("since"), 100.0),
            sentence=words.take("sentence", ""),
            initialised=words.take("initialised", member),
            position=None if position is None or position == "none" else Position(*position),
            history=tuple(Branch(*b) for b in words.take("history", HISTORY if member else [])),
            system_identifier=words.take("system_identifier", SYSTEM if member else None),
            upstream=None if upstream == "none" else upstream,
            receiving=words.take("receiving", alive and follows and upstream not in (None, "none")),
            needs_removed_wal=words.take("is_stranded", default=False),
            stopped_for_epoch=words.take("stopped_for_epoch"),
            sealed=words.take("sealed", member),
            sync_names=tuple(words.take("sync_names", set_ if state is ServiceState.PRIMARY else [])),
            sync_effective_lsn=words.take("sync_effective_lsn", 4000 if state is ServiceState.PRIMARY and set_ else None),
            replicas=tuple(replica(r, seen) for r in replicas),
            promoted_timelines=tuple((e, t) for e, t in words.take("own_timelines", [])),
            unhealthy_reason=words.take("unwell", ""),
            restart_reason=words.take("must_restart", ""),
            replication_id=words.take("replication_id", ""),
            is_reloaded=words.take("is_reloaded", default=False),
            is_append_only=words.take("is_append_only", default=False),
            is_position_final=words.take("is_position_final", default=False),
            was_primary_before_bootstrap=words.take("took_writes", default=False),
            archived_timeline=words.take("archived_timeline", 0),
            is_busy=words.take("is_busy", default=False),
            pending_restore=words.take("pending_restore", ""),
        )
        words.close()
        return view

    def _replicas(self, set_: list[str]) -> list[dict[str, Any]]:
        return [{"name": n, "sync": n in set_} for n in self.group.members if n != self.node]

    def _fences(self, words: Words, held_lease: HeldLease | None) -> FenceView:
        armed = words.take("armed", "default")
        epoch = None if held_lease is None or armed == "none" else held_lease.epoch
        deadline = None if held_lease is None or epoch is None else held_lease.deadline
        if isinstance(armed, Mapping):
            epoch = armed["epoch"]
            deadline = instant(armed["deadline"])
        standing = frozenset(FenceLayer(f) for f in words.take("standing", [f.value for f in self.group.required_fences]))
        fences = FenceView(
            available=standing,
            watchdog_alive=words.take("watchdog_alive", default=True),
            armed_epoch=epoch,
            armed_deadline=deadline,
            watchdog_refusal=words.take("refused", ""),
            suspended=words.take("suspended", self.record.paused and held_lease is not None),
            kernel_epoch=words.take("kernel_epoch", epoch if FenceLayer.KERNEL in standing else None),
            kernel_problem=words.take("kernel_problem", ""),
        )
        words.close()
        return fences

    def _observation(self, raw: Any, leads: bool) -> Observation | None:
        if raw == "none" or (raw is None and (leads or self.never_formed or self.record.holder == self.node)):
            return None
        words = Words("observation", raw or {})
        writable = words.take("writable", default=True)
        seen = Observation(
            node=words.take("node", self.record.holder),
            epoch=words.take("epoch", self.record.epoch),
            writable=None if writable == "unknown" else writable,
            probed_at=self._when(words.take("asked"), 0.1),
            since=self._when(words.take("since"), 60.0),
            sentence=words.take("sentence", "it answers"),
        )
        words.close()
        return seen

    # ------------------------------------------------------------------ the other nodes

    def _members(self, raw: Mapping[str, Any], service: ServiceView, spoke: Container[str]) -> dict[str, MemberView]:
        """Return the heartbeats by node. A node in `confirmed_nodes` has sent a bootstrap confirmation, so it has a heartbeat too."""
        members = {}
        for name in self.group.voters:
            has_never_reported = self.never_formed and name not in raw and name not in spoke and name != self.node
            if raw.get(name) == "none" or has_never_reported:
                continue
            members[name] = self._member(name, Words(f"members.{name}", raw.get(name, {})))
        members[self.node] = own_member(self.node, service, self.at_s, members.get(self.node))
        return members

    def _member(self, name: str, words: Words) -> MemberView:
        runs = name in self.group.members
        holds = name == self.record.holder and not self.never_formed
        up = "primary" if self.record.state is LeaseState.HELD else "down"
        member_state = up if holds else "standby"
        state = ServiceState(words.take("state", member_state if runs else "unknown"))
        follows = state is ServiceState.STANDBY and not holds and not self.never_formed
        position = words.take("position", HERE if runs else None)
        upstream = words.take("upstream", self.record.holder if follows else None)
        told = words.take("leader_wrote_to")
        member = MemberView(
            name=name,
            heartbeat_at=self._when(words.take("heard"), 0.2),
            incarnation=f"boot-{name}",
            state=state,
            position=None if position in (None, "none") else Position(*position),
            history=tuple(Branch(*b) for b in words.take("history", HISTORY if runs else [])),
            stopped_for_epoch=words.take("stopped_for_epoch"),
            upstream=None if upstream == "none" else upstream,
            receiving=words.take("receiving", upstream not in (None, "none")),
            system_identifier=words.take("system_identifier", SYSTEM if runs else None),
            problem=words.take("problem", ""),
            paused_epoch=self.record.epoch if self.record.paused else None,
            sightings=tuple(PrimarySighting(*seen) for seen in words.take("sightings", [])),
            shared_settings=tuple(words.take("shared", [self.group.shared_settings])),
            promised_epoch=words.take("promised_epoch"),
            leader_wrote_to=None if told is None else Position(*told),
            highest_epoch=words.take("highest_epoch", 0),
            is_reloaded=words.take("is_reloaded", default=False),
            is_append_only=words.take("is_append_only", default=False),
            is_delayed=words.take("is_delayed", default=False),
            pending_restore=words.take("pending_restore", ""),
            endpoints=tuple(EndpointView("dns db", self.record.epoch, here) for here in words.take("points_here", [])),
            has_duplicate_name=words.take("has_duplicate_name", default=False),
            is_shutting_down=words.take("is_shutting_down", default=False),
            replay_lag_bytes=words.take("replay_lag_bytes"),
            epoch_state=None if words.take("is_old", default=False) else self._recollection(name, words),
            consent=words.take("consent", ""),
            diverged=Divergence("it has more") if words.take("diverged", default=False) else None,
            storage=Storage(*words.take("storage")) if words.has("storage") else None,
            last_write_wall_s=words.take("last_write_wall_s"),
        )
        words.close()
        return member

    def _standby_site(self, raw: Mapping[str, Any]) -> StandbySite | None:
        """Return the standby site's coordinator, which is described like the active one.

        By default it has no lease, and the same heartbeats.
        """
        if self.group.sites is None or self.group.active_site is None:
            return None
        words = Words("standby_site", raw)
        site = min({*self.group.sites.of.values()} - {self.group.active_site})
        contact = self._when(words.take("contact"), 0.5)
        there = build(
            {"node": self.node, "lease": {"key": "absent"}, **{key: raw[key] for key in raw.keys() - {"contact"}}}, self.at_s
        ).view
        return StandbySite(site, there.coordination, there.lease, there.members, contact)

    def _recollection(self, name: str, words: Words) -> NodeEpochState:
        epoch = words.take("knows_epoch", self.record.epoch)
        is_holder = name == self.record.holder
        leads = words.take("leads", is_holder and not self.record.paused)
        return NodeEpochState(epoch, HERE[0], self.group.voters, self.record.wrote_to, was_primary=is_holder, leads=leads)

    def _votes(self, raw: Mapping[str, Any]) -> dict[str, VoteView]:
        votes = {}
        for number, (voter, said) in enumerate(raw.items()):
            words = Words(f"votes.{voter}", {"down": said == "down"} if isinstance(said, str) else said)
            votes[voter] = VoteView(
                voter, words.take("index", 700 + number), words.take("epoch", self.record.epoch), words.take("down", default=True), "seen"
            )
            words.close()
        return votes

    def _intents(self, raw: list[Mapping[str, Any]]) -> tuple[Intent, ...]:
        intents = []
        for number, said in enumerate(raw):
            words = Words("intent", said)
            intents.append(
                Intent(
                    identity=words.take("identity", f"i{number}"),
                    index=words.take("index", 800 + number),
                    kind=IntentKind(words.take("kind")),
                    node=words.take("to"),
                    epoch=words.take("epoch", self.record.epoch),
                    who="ada",
                    why="maintenance",
                    seen_at=self._when(words.take("seen"), 0.1),
                )
            )
            words.close()
        return tuple(intents)

    # ------------------------------------------------------------------ commands

    def command(self, name: str, said: Mapping[str, Any]) -> Command:
        """Return the command `name`, with default values for the fields that the scenario does not set."""
        kind = KINDS[name]
        plain: dict[str, Any] = {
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
            "mode": RejoinMode(said.get("mode", "rewind")),
            "sync_names": None,
            "known_promotions": (),
            "names": (),
            "identity": "i0",
            "index": 800,
            "outcome": IntentOutcome.DONE,
            "sentence": "",
            "role": HookRole(said.get("role", "elected")),
            "debts": self.record.debts,
            "node": self.record.holder,
            "led_epoch": self.record.epoch,
            "wrote_to": Position(*HERE),
            "awaited_standbys": (),
            "immediate": False,
            "older_than_s": 0.0,
            "site": "west",
            "order": said.get("order", ""),
            **{flag: said.get(flag, False) for flag in ("releases_lease", "saves_data", "isolated", "finish_recovery", "keeps_lease")},
            "keeps_files": False,
            "position": Position(*said["position"]) if "position" in said else None,
        }
        chosen = {f.name: plain[f.name] for f in fields(kind)}
        if "record" in said and "record" in chosen:
            chosen["record"] = changed(self.record, Words(f"{name}.record", said["record"]))
        for word in ("epoch", "cause", "leader", "down"):
            if word in said:
                chosen[word] = said[word]
        if "names" in said:
            chosen["names"] = tuple(said["names"])
        return kind(**chosen)

    def _in_flight(self, raw: list[Any]) -> tuple[InFlight, ...]:
        named = [(item, {}) if isinstance(item, str) else next(iter(item.items())) for item in raw]
        return tuple(InFlight(self.command(name, said), self._when(said.get("since"), 0.1)) for name, said in named)

    def _outcomes(self, raw: Mapping[str, Any]) -> dict[str, Outcome]:
        outcomes = {}
        for name, said in raw.items():
            words = Words(f"outcomes.{name}", said)
            ok = words.take("ok", default=True)
            outcomes[name] = Outcome(
                command=self.command(name, words.take("command", {})),
                ok=ok,
                ended_at=self._when(words.take("ended"), 0.1),
                sentence="",
                failures=words.take("failures", 0 if ok else 1),
            )
            words.close()
        return outcomes

    # ------------------------------------------------------------------ the complete scene

    def scene(self) -> Scene:
        """Return the view and the time at which it is seen."""
        take = self.given.take
        self._session = take("session", f"s-{self.node}")
        held_lease = self._tenure(take("held_lease"))
        leads = held_lease is not None
        service = self._service(Words("service", take("service", {})), leads)
        answered = take("last_read_at")
        told = take("last_hook_run")
        words = word_views(take("confirmations", {}), HERE, SYSTEM, HISTORY)
        view = View(
            node=self.node,
            incarnation=f"boot-{self.node}",
            group=self.group,
            coordination=CoordinationView(
                last_read_at=None if answered == "never" else self._when(answered, 0.1),
                session=self.session,
                is_read_stale=take("lags", default=False),
                went_back=take("went_back", default=False),
                connected_since=self._when(take("connected_since"), 3600.0),
                highest_reported_epoch=take("highest_reported_epoch", 0),
                highest_reported_sequence=take("highest_reported_sequence", 0),
            ),
            lease=self._lease(),
            held_lease=held_lease,
            service=service,
            fences=self._fences(Words("fences", take("fences", {})), held_lease),
            observation=self._observation(take("observation"), leads),
            members=self._members(take("members", {}), service, words),
            votes=self._votes(take("votes", {})),
            confirmations=words,
            orders=orders(take("orders", []), self._when),
            joined_epoch=take("joined_epoch", 1),
            intents=self._intents(take("intents", [])),
            in_flight=self._in_flight(take("in_flight", [])),
            outcomes=self._outcomes(take("outcomes", {})),
            highest_epoch=take("highest_epoch", 0 if self.never_formed else self.record.epoch),
            undecided_takeover_index=take("undecided_takeover_index"),
            promise=self._promise(take("promise")),
            vote_is_uncertain=take("vote_is_uncertain", default=False),
            shutdown_since=self._maybe(take("shutdown")),
            vips=routes(take("vips", []), self._maybe),
            endpoints=endpoints(take("endpoints", [])),
            last_hook_run=None if told is None else LastHookRun(told["epoch"], HookRole(told["role"])),
            receipts=receipts(take("receipts", {})),
            forced_epochs=forced(self.record, take("forced", {}), self.at_s),
            standby_site=self._standby_site(take("standby_site", {})),
            active_at=self._maybe(take("active_at")),
            move_epoch=take("move_epoch", 0),
        )
        self.given.close()
        return Scene(view, instant(self.at_s))


def build(given: Mapping[str, Any], at_s: float = 0.0) -> Scene:
    """Return the scene of one step. The times in `given` must already be resolved to numbers."""
    return Builder(given, at_s).scene()


def scene(given: Mapping[str, Any] | None = None) -> Scene:
    """Return a scene at second 0. `given` is written as in a scenario file."""
    return build(resolve(given or {}, 0.0))


def memory(said: Mapping[str, Any]) -> Memory:
    """Return the Memory that the `memory` section of a scenario describes."""
    words = Words("memory", said)
    names = {f.name for f in fields(Memory)} - {"situation", "last_primary_epoch"}
    times = {name: instant(words.take(name)) for name in sorted(names) if words.has(name)}
    made = Memory(situation=Situation(words.take("situation", "unformed")), **times)
    words.close()
    return made


def context(given: Mapping[str, Any] | None = None, at_s: float = 0.0, **memory_times: float) -> Context:
    """Return a decision context. `given` is written as in a scenario file.

    The other keyword arguments set the times in the memory, in seconds since the start.
    """
    made = build(resolve(given or {}, at_s), at_s)
    return Context(made.view, memory(memory_times), ENGINES[made.view.group.engine], made.now)
