"""The rule table: start reading at TABLE. For each concern the first row that holds says what is done; several concerns may act at once.

A row is a name, a sentence, when it holds (conditions.py) and its commands (orders.py). Rows are pure functions of a Context. docs/rules.md
is drawn from TABLE.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from agent.decision import conditions, orders, safeguards, signposts, stale_clients, vips
from agent.decision.command import (
    AgreeToForm,
    CastVote,
    Command,
    FinishIntent,
    PointSignposts,
    ProbeVips,
    RaiseVips,
    Resource,
    RestSignposts,
    SealService,
    StartService,
    StopReceiving,
    UnsealService,
)
from agent.decision.context import Context
from agent.decision.intents import finished
from agent.decision.votes import may_call_down, wants_withdrawal


@dataclass(frozen=True, slots=True)
class Rule:
    """One row. `commands` is asked only when `holds`."""

    concern: Resource
    """One row of each may act in a turn."""
    name: str
    sentence: str
    holds: Callable[[Context], bool]
    commands: Callable[[Context], tuple[Command, ...]]


_lease = partial(Rule, Resource.LEASE)
_failsafe = partial(Rule, Resource.FAILSAFE)
_service = partial(Rule, Resource.SERVICE)
_settings = partial(Rule, Resource.SETTINGS)
_vote = partial(Rule, Resource.VOTE)
_receipt = partial(Rule, Resource.RECEIPT)
_remote = partial(Rule, Resource.REMOTE)
_intent = partial(Rule, Resource.INTENT)
_routes = partial(Rule, Resource.ROUTES)
_signposts = partial(Rule, Resource.SIGNPOSTS)
_hooks = partial(Rule, Resource.HOOKS)

TABLE: tuple[Rule, ...] = (
    # -------- lease
    _lease(
        "lease-frozen",
        "Coordination went back in time or is another store: nobody renews, nobody takes over; a person decides.",
        lambda c: c.view.coordination.went_back,
        orders.nothing,
    ),
    _lease("lease-busy", "One lease write at a time.", lambda c: c.is_busy(Resource.LEASE), orders.nothing),
    _lease(
        "recreate-key",
        "The key is gone: only its holder, under its live deadline, makes it anew.",
        conditions.key_is_lost,
        orders.recreate,
    ),
    _lease(
        "form-group",
        "There never was a lease and all others promised not to be writable: the best one, or one that runs, writes the first record.",
        conditions.may_form,
        orders.form,
    ),
    _lease(
        "give-up",
        "The own service is proven down and another member can lead: give the lease up, so that nobody needs a clock.",
        vips.may_give_up,
        orders.vacate,
    ),
    _lease("renew", "Renew when it is due, or at once when the record has to change.", conditions.renewal_is_due, orders.renew),
    _lease(
        "retake-own",
        "The record is unchanged this node's own, no deadline of it is alive and the service is not writable: take the next epoch.",
        conditions.may_retake,
        orders.retake,
    ),
    _lease(
        "take-vacancy",
        "The lease was given up, or it ran out and a quorum calls the service down, or its holder did not step down: the next takes it.",
        conditions.may_take,
        orders.take_vacancy,
    ),
    # -------- failsafe
    _failsafe("failsafe-busy", "One round of questions at a time.", lambda c: c.is_busy(Resource.FAILSAFE), orders.nothing),
    _failsafe(
        "ask-promises",
        "No renewal commits: ask the voters to let nobody take over, so that the lease goes on by their promises.",
        conditions.must_ask,
        orders.ask_promises,
    ),
    # -------- service
    _service(
        "fence-late",
        "The own lease is over and the service may take writes: fence first, ask afterwards.",
        lambda c: c.is_late and c.may_be_writable,
        orders.fence("the lease ran out"),
    ),
    _service(
        "adopt-unformed",
        "The service takes writes in a group that never had a lease and is not formed around it: stop it cleanly, so that all can promise.",
        conditions.is_unformed_stray,
        orders.stop("the group is not formed yet"),
    ),
    _service(
        "fence-stray",
        "The service takes writes without a lease: fence it.",
        conditions.is_formed_stray,
        orders.fence("it takes writes without a lease"),
    ),
    _service(
        "fence-not-allowed",
        "The service takes writes although the own lease still waits for a predecessor: fence it.",
        conditions.is_not_allowed_yet,
        orders.fence("its lease does not allow it yet"),
    ),
    _service(
        "fence-forced-out",
        "The lease was taken over this node's head: fence, whatever the service looks like, so that a receipt can say that it is over.",
        conditions.must_prove_over,
        orders.fence("its lease was taken by force"),
    ),
    _service(
        "fence-remains",
        "The service's first process is gone but others are left that may still commit: fence them.",
        conditions.is_crashed,
        orders.fence("its first process is gone"),
    ),
    _service(
        "fence-hung",
        "The service has not answered for too long, and is not saving the only copy of its data: fence it, then it can start anew.",
        conditions.is_hung,
        orders.fence_hung,
    ),
    _service(
        "service-busy",
        "One command at a time for the service; only a fence goes before it, and nobody waits for the stream of one who leads no more.",
        conditions.is_service_busy,
        orders.nothing,
    ),
    _service(
        "fence-failed-promotion",
        "The service cannot become writable here and another member can lead: fence, so that the lease can be given up.",
        conditions.lets_another_try,
        orders.fence_for_another,
    ),
    _service(
        "step-down-unfenced",
        "A fence that must stand does not: stop cleanly while the lease still lasts.",
        conditions.steps_down,
        orders.stop("a fence that must stand does not", hurry=True),
    ),
    _service(
        "step-down-called-unusable",
        "A quorum calls the service unusable and another member can lead: stop cleanly, so that the lease can be given up.",
        conditions.steps_down_at_a_call,
        orders.stop("a quorum of observers cannot use it", hurry=True),
    ),
    _service(
        "switch-over",
        "An operator wants another leader and it is ready: stop cleanly.",
        conditions.switches_over,
        orders.stop("switchover"),
    ),
    _service(
        "step-aside",
        "Another member had better lead: this one is unwell, or the other has the higher priority: stop cleanly.",
        conditions.steps_aside,
        lambda c: orders.stop(safeguards.defers(c))(c),
    ),
    _service(
        "fence-crashed",
        "The holder's service is gone: prove that no process of it is left.",
        conditions.must_prove_down,
        orders.fence("it crashed"),
    ),
    _service(
        "leave-restore",
        "A point-in-time restore is pending in the data directory. Starting, promoting or rewinding the server would undo it.",
        lambda c: bool(c.view.service.pending_restore),
        orders.nothing,
    ),
    _service(
        "restart-in-place",
        "The holder's service is gone and nobody else should lead: start it again, read-only, under the same lease.",
        conditions.restarts_in_place,
        lambda c: (StartService(conditions.epoch(c)),),
    ),
    _service(
        "restart-standby",
        "The standby cannot do its part as it was started: stop it, so that it is started anew.",
        conditions.must_start_anew,
        lambda c: orders.stop(c.view.service.must_restart, hurry=True)(c),
    ),
    _service(
        "stop-receiving",
        "The lease is vacant, or newly this node's: never again receive from an older epoch, and read the final position.",
        conditions.must_stop_receiving,
        lambda c: (StopReceiving(conditions.epoch(c)),),
    ),
    _service(
        "promote",
        "This node holds the lease and every safeguard permits: make the service writable.",
        conditions.may_promote,
        orders.promote,
    ),
    _service("seal", "The service takes writes unsealed: seal it.", conditions.lacks_seal, lambda c: (SealService(conditions.epoch(c)),)),
    _service(
        "unseal",
        "The group is paused: the leader's service is its operator's, who may restart it and has the leader back.",
        conditions.may_unseal,
        lambda c: (UnsealService(conditions.epoch(c)),),
    ),
    _service("start", "The service is down: start it read-only.", conditions.may_start, lambda c: (StartService(conditions.epoch(c)),)),
    _service("follow", "Another member leads and the own history is a beginning of its: follow it.", conditions.must_follow, orders.follow),
    _service(
        "rejoin",
        "Another member leads and the own history went another way: rewind, or copy anew.",
        conditions.must_rejoin,
        orders.rejoin,
    ),
    # -------- settings
    _settings("settings-busy", "One change of settings at a time.", lambda c: c.is_busy(Resource.SETTINGS), orders.nothing),
    _settings(
        "sync-names",
        "Commits wait for other standbys than they should: say it to the service.",
        conditions.sync_names_differ,
        orders.set_sync_names,
    ),
    _settings(
        "disconnect-clients",
        "This node was the primary and cached DNS answers have expired: disconnect its clients, so that pools reconnect to the leader.",
        stale_clients.must_disconnect,
        stale_clients.disconnect,
    ),
    # -------- votes
    _vote(
        "vote-busy",
        "One vote at a time, and none on a reading older than the own last write.",
        lambda c: c.is_busy(Resource.VOTE) or c.view.coordination.lags,
        orders.nothing,
    ),
    _vote(
        "give-word",
        "Before the first lease: promise not to be writable without one.",
        conditions.may_give_word,
        lambda _: (AgreeToForm(0),),
    ),
    _vote(
        "call-down",
        "A fresh look finds the leader's service unusable and its lease stands still, or patience has run out: vote down.",
        lambda c: may_call_down(c) and c.may_try(CastVote),
        orders.vote(down=True),
    ),
    _vote(
        "withdraw-vote",
        "The leader's service is usable, or its lease moves again: take the vote back by a write that commits.",
        lambda c: wants_withdrawal(c) and c.may_try(CastVote),
        orders.vote(down=False),
    ),
    # -------- proven over, here and elsewhere
    _receipt("receipt-busy", "One receipt at a time.", lambda c: c.is_busy(Resource.RECEIPT), orders.nothing),
    _receipt(
        "write-receipt",
        "The lease was taken over this node's head and a fence since then proves its service over: say so, so that nobody has to wait.",
        conditions.may_write_receipt,
        orders.write_receipt,
    ),
    _remote("remote-busy", "One fence from afar at a time.", lambda c: c.is_busy(Resource.REMOTE), orders.nothing),
    _remote(
        "fence-remotely",
        "An old primary whose lease is over is still seen to take writes, and this member is next: end it by the operator's means.",
        conditions.must_fence_remotely,
        orders.fence_remotely,
    ),
    # -------- intents
    _intent(
        "intent-busy",
        "One intent at a time, and none on a reading older than the own last write.",
        lambda c: c.is_busy(Resource.INTENT) or c.view.coordination.lags,
        orders.nothing,
    ),
    _intent(
        "finish-intent",
        "An operator's intent is done, refused or out of time: say so and take it off the list.",
        lambda c: finished(c) is not None and not c.view.coordination.went_back and c.may_try(FinishIntent),
        orders.finish,
    ),
    # -------- what follows the leader
    _routes(
        "routes-drop",
        "This node does not lead, or its service is down, and something that follows the leader points here: take it off, kill first.",
        vips.must_drop,
        orders.drop_vips,
    ),
    _routes(
        "routes-busy",
        "One change of routes at a time; only a drop goes before it.",
        lambda c: c.is_busy(Resource.ROUTES),
        orders.nothing,
    ),
    _routes(
        "routes-raise",
        "This node leads, has time, and its service takes writes: what follows the leader points here.",
        vips.must_raise,
        lambda c: (RaiseVips(conditions.epoch(c)),),
    ),
    _routes(
        "routes-probe",
        "Elected, or leading for a while: ask whether what follows the leader answers elsewhere.",
        vips.must_probe,
        lambda c: (ProbeVips(conditions.epoch(c)),),
    ),
    # -------- what sends clients to the leader from elsewhere
    _signposts("signposts-busy", "One change of signposts at a time.", lambda c: c.is_busy(Resource.SIGNPOSTS), orders.nothing),
    _signposts(
        "signposts-rest",
        "This node leads no more, or its service takes no writes: leave what sends clients here from elsewhere to the next leader.",
        signposts.must_rest,
        lambda c: (RestSignposts(conditions.epoch(c)),),
    ),
    _signposts(
        "signposts-point",
        "This node leads, has time, and its service takes writes: turn what sends clients to the leader from elsewhere, and keep it so.",
        signposts.must_point,
        lambda c: (PointSignposts(conditions.epoch(c)),),
    ),
    # -------- hooks
    _hooks("hooks-busy", "One run of hooks at a time.", lambda c: c.is_busy(Resource.HOOKS), orders.nothing),
    _hooks(
        "hooks-run",
        "This node was elected and everything points to it, defeated and nothing does, or its service failed: run the operator's hooks.",
        vips.must_run_hooks,
        orders.run_hooks,
    ),
)
