"""Execute one command in the toy world. The steps are in the same order as in group/commands/, but act on the toy parts."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from agent.coordination.coordinator import Committed, Refused
from agent.coordination.values import ConsentValue, VoteValue, encode
from agent.decision import command as c
from agent.decision import lease
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import Attempt, HeldLease, LeaseRecord
from agent.decision.transaction import Operation, Verb
from agent.decision.view import Branch, InFlight, ServiceState
from agent.toolkit.instant import Instant, has_passed
from agent.watchdog import deadline as watch
from tests.scenarios.toy_parts import GROUP, Node, Service

if TYPE_CHECKING:
    from tests.scenarios.toy_world import World


class Hand:
    """Runs one command as group/commands/ does. An attempt is recorded before it is sent, and irreversible steps check the lease."""

    def __init__(self, world: World, node: Node, command: c.Command) -> None:
        assert node.runtime_state is not None
        self.world = world
        self.node = node
        self.command = command
        self.known = node.runtime_state
        world.count += 1
        self.number = world.count

    def start(self) -> None:
        if isinstance(self.command, c.FenceService):
            for number, flight in list(self.known.in_flight.items()):
                if flight.command.resource is c.Resource.SERVICE:
                    del self.known.in_flight[number]
                    self.known.note_outcome(flight.command, ok=False, ended=self.now, sentence="preempted by a fence")
        self.known.in_flight[self.number] = InFlight(self.command, self.now)
        if not isinstance(self.command, c.RenewLease | c.CastVote):
            self.world.say(self.node, f"{self.command!r}"[:150])
        match self.command:
            case c.BootstrapGroup() | c.RenewLease() | c.VacateLease() | c.TakeLease():
                self.write_lease(self.command)
            case c.CastVote(epoch=epoch, down=down, expected_index=index):
                self.write(Operation(Verb.CAS, lease.vote_key(GROUP, self.node.name), index, value=encode(VoteValue(epoch, down))))
            case c.ConfirmBootstrap():
                word = ConsentValue(self.known.incarnation, self.known.service.position, "1")
                self.write(Operation(Verb.SET, lease.bootstrap_key(GROUP, self.node.name), value=encode(word)))
            case c.WriteReceipt(debts=debts, expected_index=index):
                receipt = lease.Receipt(max(d.epoch for d in debts), self.known.incarnation, tuple(d.nonce for d in debts))
                self.write(Operation(Verb.CAS, lease.receipt_key(GROUP, self.node.name), index, value=encode(receipt)))
            case c.FinishIntent(identity=identity, index=index):
                self.write(Operation(Verb.DELETE_CAS, lease.intent_key(GROUP, identity), index))
            case _:
                self.world.after(self.length_s(), self.work)

    @property
    def now(self) -> Instant:
        return self.world.instant(self.node)

    def length_s(self) -> float:
        return 0.02 if isinstance(self.command, c.FenceService) else self.world.rng.uniform(0.05, 0.3)

    def end(self, ok: bool) -> None:
        if self.known.in_flight.pop(self.number, None) is not None:
            self.world.look(self.node)
            self.known.note_outcome(self.command, ok, self.now, "")

    # -------------------------------------------------------------- coordinator writes

    def write(self, operation: Operation) -> None:
        self.world.request(self.node, (operation,), lambda result: self.end(isinstance(result, Committed)))

    def write_lease(self, order: c.BootstrapGroup | c.RenewLease | c.VacateLease | c.TakeLease) -> None:
        record = replace(order.record, nonce=f"n{self.number}")
        known = self.known
        sent = self.now
        session = self.known.session or ""
        if known.held_lease is not None and not isinstance(order, c.TakeLease):
            known.held_lease = lease.with_attempt(known.held_lease, Attempt(record, sent))
        index = 0 if known.held_lease is None else known.held_lease.index
        match order:
            case c.BootstrapGroup(confirmations=words):
                transaction = lease.bootstrap_transaction(record, session, words)
            case c.RenewLease(relock_entry=entry) if entry is not None and entry.index == index:
                transaction = lease.relock_transaction(record, session, entry)
            case c.RenewLease():
                transaction = lease.renewal_transaction(record, session, index)
            case c.VacateLease():
                transaction = lease.release_transaction(record, session, index)
            case c.TakeLease(replaced_entry=entry, votes=votes):
                transaction = lease.takeover_transaction(record, session, entry, votes)
        self.world.request(self.node, transaction, lambda result: self.judge(order, record, sent, result))

    def judge(self, order: c.Command, record: LeaseRecord, sent: Instant, result: Committed | Refused | None) -> None:
        known = self.known
        if isinstance(result, Refused) and known.held_lease is not None:
            known.held_lease = lease.without_attempt(known.held_lease, record.nonce)
        if isinstance(result, Committed):
            known.committed_index = max(known.committed_index, result.index)
            if isinstance(order, c.VacateLease):
                known.held_lease = None
            else:
                self.hold(record, result.index, sent)
        self.end(isinstance(result, Committed))

    def hold(self, record: LeaseRecord, index: int, sent: Instant) -> None:
        known = self.known
        if known.held_lease is not None and known.held_lease.epoch == record.epoch:
            known.held_lease = lease.reconcile(known.held_lease, record, index)
        elif known.highest_seen <= HighWaterMark(record.epoch, record.sequence):
            known.held_lease = HeldLease(record, index, known.session or "", confirmed_sent_at=sent, acquired_at=self.now)
        known.highest_seen = max(known.highest_seen, HighWaterMark(record.epoch, record.sequence))
        self.hand_over()

    def hand_over(self) -> None:
        held_lease = self.known.held_lease
        node = self.node
        if held_lease is None or held_lease.deadline is None:
            return
        new = watch.Deadline(
            held_lease.epoch, watch.Moment(held_lease.deadline.boot_ns, held_lease.deadline.raw_ns), held_lease.record.nonce
        )
        proven = node.service.state in (ServiceState.DOWN, ServiceState.STANDBY) and not self.is_promoting()
        now = watch.Moment(self.now.boot_ns, self.now.raw_ns)
        state = watch.hand_over(node.guard, new, now, proven_not_writable=proven)
        if isinstance(state, watch.Refusal):
            self.known.fences = replace(self.known.fences, watchdog_refusal=state.value)
            return
        node.guard = state
        self.known.fences = replace(
            self.known.fences, armed_epoch=held_lease.epoch, armed_deadline=held_lease.deadline, watchdog_refusal=""
        )

    def is_promoting(self) -> bool:
        return any(isinstance(f.command, c.PromoteService) for f in self.known.in_flight.values())

    # -------------------------------------------------------------- the service

    def permits(self) -> bool:
        known = self.known
        fences = self.known.fences
        held_lease = known.held_lease
        if (
            held_lease is None
            or held_lease.epoch != self.command.epoch
            or known.highest_seen.epoch > self.command.epoch
            or held_lease.deadline is None
        ):
            return False
        if fences.armed_epoch != held_lease.epoch or fences.armed_deadline is None:
            return False
        return not has_passed(held_lease.deadline.earlier(fences.armed_deadline), self.now)

    def work(self) -> None:
        """Apply the command, and report its result if the agent is still running. A start or stop takes effect even if it is not."""
        if self.number not in self.known.in_flight:
            return  # a fence preempted this command
        alive = self.node.runtime_state is self.known
        ok = (alive or isinstance(self.command, c.StartService | c.StopService)) and self.effect(self.node.service)
        if alive:
            self.world.agent_after(self.node, 0.0, lambda: self.end(ok))

    def effect(self, service: Service) -> bool:
        match self.command:
            case c.FenceService():
                service.kill()
            case c.StopService():
                return self.stop(service)
            case c.StartService():
                self.begin(service)
            case c.StopReceiving(epoch=epoch):
                service.upstream = None
                service.receiving = False
                self.known.stopped_for_epoch = epoch
                return service.state is ServiceState.STANDBY
            case c.FollowLeader(leader=leader):
                service.upstream = leader
                self.known.stopped_for_epoch = None
            case c.RejoinService(leader=leader, mode=mode):
                return self.rejoin(service, self.world.nodes[leader].service, leader, mode)
            case c.PromoteService():
                return self.promote(service, self.command)
            case c.SetSyncNames(names=names):
                return self.set_sync_names(service, names)
        return True

    def set_sync_names(self, service: Service, names: tuple[str, ...]) -> bool:
        if not self.permits() or service.state is not ServiceState.PRIMARY:
            return False
        service.sync_names = names
        service.effective_lsn = len(service.log)
        return True

    def begin(self, service: Service) -> None:
        if service.state is ServiceState.DOWN:
            service.state = ServiceState.STANDBY
            service.upstream = None

    def stop(self, service: Service) -> bool:
        """Stop the service cleanly, which first sends all writes to every streaming standby."""
        if service.state is not ServiceState.DOWN:
            for other in self.world.nodes.values():
                if other.service.receiving and other.service.upstream == self.node.name:
                    other.service.log = list(service.log)
                    other.service.timeline = service.timeline
                    other.service.history = service.history
            service.kill()
        return True

    def rejoin(self, service: Service, source: Service, leader: str, mode: c.RejoinMode) -> bool:
        if source.state is not ServiceState.PRIMARY:
            return False
        if mode is c.RejoinMode.COPY or source.timeline != service.timeline:  # otherwise pg_rewind reports that no rewind is required
            service.log = list(source.log)
            service.timeline = source.timeline
            service.history = source.history
        service.state = ServiceState.STANDBY
        service.upstream = leader
        self.known.stopped_for_epoch = None
        return True

    def promote(self, service: Service, order: c.PromoteService) -> bool:
        if not self.permits() or service.state is not ServiceState.STANDBY:
            return False
        if order.sync_names is not None:
            service.sync_names = order.sync_names
        new = max([service.timeline, *(p.timeline for p in order.known_promotions)]) + 1
        service.history = (*service.history, Branch(service.timeline, len(service.log)))
        service.timeline = new
        service.state = ServiceState.PRIMARY
        service.effective_lsn = len(service.log)
        service.upstream = None
        service.receiving = False
        self.node.own_timelines = self.known.own_timelines = (*self.node.own_timelines, (order.epoch, new))
        self.world.promotions += 1
        return True
