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


class ToyExecutor:
    """Runs one command as group/commands/ does. An attempt is recorded before it is sent, and irreversible steps check the lease."""

    def __init__(self, world: World, node: Node, command: c.Command) -> None:
        assert node.runtime_state is not None
        self.world = world
        self.node = node
        self.command = command
        self.state = node.runtime_state
        world.sequence += 1
        self.number = world.sequence

    def start(self) -> None:
        if isinstance(self.command, c.FenceService):
            for number, in_flight in list(self.state.in_flight.items()):
                if in_flight.command.resource is c.Resource.SERVICE:
                    del self.state.in_flight[number]
                    self.state.note_outcome(in_flight.command, ok=False, ended=self.now, sentence="preempted by a fence")
        self.state.in_flight[self.number] = InFlight(self.command, self.now)
        if not isinstance(self.command, c.RenewLease | c.CastVote):
            self.world.log(self.node, f"{self.command!r}"[:150])
        match self.command:
            case c.BootstrapGroup() | c.RenewLease() | c.VacateLease() | c.TakeLease():
                self.write_lease(self.command)
            case c.CastVote(epoch=epoch, down=down, expected_index=index):
                self.write(Operation(Verb.CAS, lease.vote_key(GROUP, self.node.name), index, value=encode(VoteValue(epoch, down))))
            case c.ConfirmBootstrap():
                confirmation = ConsentValue(self.state.incarnation, self.state.service.position, "1")
                self.write(Operation(Verb.SET, lease.bootstrap_key(GROUP, self.node.name), value=encode(confirmation)))
            case c.WriteReceipt(debts=debts, expected_index=index):
                receipt = lease.Receipt(max(d.epoch for d in debts), self.state.incarnation, tuple(d.nonce for d in debts))
                self.write(Operation(Verb.CAS, lease.receipt_key(GROUP, self.node.name), index, value=encode(receipt)))
            case c.FinishIntent(identity=identity, index=index):
                self.write(Operation(Verb.DELETE_CAS, lease.intent_key(GROUP, identity), index))
            case _:
                self.world.after(self.duration_s(), self.run_service_command)

    @property
    def now(self) -> Instant:
        return self.world.instant(self.node)

    def duration_s(self) -> float:
        return 0.02 if isinstance(self.command, c.FenceService) else self.world.rng.uniform(0.05, 0.3)

    def finish(self, ok: bool) -> None:
        if self.state.in_flight.pop(self.number, None) is not None:
            self.world.observe(self.node)
            self.state.note_outcome(self.command, ok, self.now, "")

    # -------------------------------------------------------------- coordinator writes

    def write(self, operation: Operation) -> None:
        self.world.request(self.node, (operation,), lambda result: self.finish(isinstance(result, Committed)))

    def write_lease(self, command: c.BootstrapGroup | c.RenewLease | c.VacateLease | c.TakeLease) -> None:
        record = replace(command.record, nonce=f"n{self.number}")
        state = self.state
        sent_at = self.now
        session = self.state.session or ""
        if state.held_lease is not None and not isinstance(command, c.TakeLease):
            state.held_lease = lease.with_attempt(state.held_lease, Attempt(record, sent_at))
        index = 0 if state.held_lease is None else state.held_lease.index
        match command:
            case c.BootstrapGroup(confirmations=confirmations):
                transaction = lease.bootstrap_transaction(record, session, confirmations)
            case c.RenewLease(relock_entry=entry) if entry is not None and entry.index == index:
                transaction = lease.relock_transaction(record, session, entry)
            case c.RenewLease():
                transaction = lease.renewal_transaction(record, session, index)
            case c.VacateLease():
                transaction = lease.release_transaction(record, session, index)
            case c.TakeLease(replaced_entry=entry, votes=votes):
                transaction = lease.takeover_transaction(record, session, entry, votes)
        self.world.request(self.node, transaction, lambda result: self.handle_lease_result(command, record, sent_at, result))

    def handle_lease_result(self, command: c.Command, record: LeaseRecord, sent_at: Instant, result: Committed | Refused | None) -> None:
        state = self.state
        if isinstance(result, Refused) and state.held_lease is not None:
            state.held_lease = lease.without_attempt(state.held_lease, record.nonce)
        if isinstance(result, Committed):
            state.committed_index = max(state.committed_index, result.index)
            if isinstance(command, c.VacateLease):
                state.held_lease = None
            else:
                self.apply_commit(record, result.index, sent_at)
        self.finish(isinstance(result, Committed))

    def apply_commit(self, record: LeaseRecord, index: int, sent_at: Instant) -> None:
        state = self.state
        if state.held_lease is not None and state.held_lease.epoch == record.epoch:
            state.held_lease = lease.reconcile(state.held_lease, record, index)
        elif state.highest_seen <= HighWaterMark(record.epoch, record.sequence):
            state.held_lease = HeldLease(record, index, state.session or "", confirmed_sent_at=sent_at, acquired_at=self.now)
        state.highest_seen = max(state.highest_seen, HighWaterMark(record.epoch, record.sequence))
        self.arm_watchdog()

    def arm_watchdog(self) -> None:
        held_lease = self.state.held_lease
        node = self.node
        if held_lease is None or held_lease.deadline is None:
            return
        deadline = watch.Deadline(
            held_lease.epoch, watch.Moment(held_lease.deadline.boot_ns, held_lease.deadline.raw_ns), held_lease.record.nonce
        )
        is_not_writable = node.service.state in (ServiceState.DOWN, ServiceState.STANDBY) and not self.is_promoting()
        now = watch.Moment(self.now.boot_ns, self.now.raw_ns)
        guard_state = watch.hand_over(node.watchdog_state, deadline, now, proven_not_writable=is_not_writable)
        if isinstance(guard_state, watch.Refusal):
            self.state.fences = replace(self.state.fences, watchdog_refusal=guard_state.value)
            return
        node.watchdog_state = guard_state
        self.state.fences = replace(
            self.state.fences, armed_epoch=held_lease.epoch, armed_deadline=held_lease.deadline, watchdog_refusal=""
        )

    def is_promoting(self) -> bool:
        return any(isinstance(f.command, c.PromoteService) for f in self.state.in_flight.values())

    # -------------------------------------------------------------- the service

    def has_valid_lease(self) -> bool:
        state = self.state
        fences = self.state.fences
        held_lease = state.held_lease
        if (
            held_lease is None
            or held_lease.epoch != self.command.epoch
            or state.highest_seen.epoch > self.command.epoch
            or held_lease.deadline is None
        ):
            return False
        if fences.armed_epoch != held_lease.epoch or fences.armed_deadline is None:
            return False
        return not has_passed(held_lease.deadline.earlier(fences.armed_deadline), self.now)

    def run_service_command(self) -> None:
        """Apply the command, and report its result if the agent is still running. A start or stop is applied even after the agent exits."""
        if self.number not in self.state.in_flight:
            return  # a fence preempted this command
        is_agent_running = self.node.runtime_state is self.state
        succeeded = (is_agent_running or isinstance(self.command, c.StartService | c.StopService)) and self.apply_effect(self.node.service)
        if is_agent_running:
            self.world.agent_after(self.node, 0.0, lambda: self.finish(succeeded))

    def apply_effect(self, service: Service) -> bool:
        match self.command:
            case c.FenceService():
                service.kill()
            case c.StopService():
                return self.stop_service(service)
            case c.StartService():
                self.start_service(service)
            case c.StopReceiving(epoch=epoch):
                service.upstream = None
                service.receiving = False
                self.state.stopped_for_epoch = epoch
                return service.state is ServiceState.STANDBY
            case c.FollowLeader(leader=leader):
                service.upstream = leader
                self.state.stopped_for_epoch = None
            case c.RejoinService(leader=leader, mode=mode):
                return self.rejoin(service, self.world.nodes[leader].service, leader, mode)
            case c.PromoteService():
                return self.promote(service, self.command)
            case c.SetSyncNames(names=names):
                return self.set_sync_names(service, names)
        return True

    def set_sync_names(self, service: Service, names: tuple[str, ...]) -> bool:
        if not self.has_valid_lease() or service.state is not ServiceState.PRIMARY:
            return False
        service.sync_names = names
        service.effective_lsn = len(service.log)
        return True

    def start_service(self, service: Service) -> None:
        if service.state is ServiceState.DOWN:
            service.state = ServiceState.STANDBY
            service.upstream = None

    def stop_service(self, service: Service) -> bool:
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
        self.state.stopped_for_epoch = None
        return True

    def promote(self, service: Service, command: c.PromoteService) -> bool:
        if not self.has_valid_lease() or service.state is not ServiceState.STANDBY:
            return False
        if command.sync_names is not None:
            service.sync_names = command.sync_names
        new_timeline = max([service.timeline, *(p.timeline for p in command.known_promotions)]) + 1
        service.history = (*service.history, Branch(service.timeline, len(service.log)))
        service.timeline = new_timeline
        service.state = ServiceState.PRIMARY
        service.effective_lsn = len(service.log)
        service.upstream = None
        service.receiving = False
        self.node.promoted_timelines = self.state.own_timelines = (*self.node.promoted_timelines, (command.epoch, new_timeline))
        self.world.promotions += 1
        return True
