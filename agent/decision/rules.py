"""The rule table; start reading at TABLE. For each resource the first matching rule applies, and several resources may be acted on at once.

A rule has a name, a description, a condition (conditions.py) and its commands (command_builders.py). Conditions and commands are pure
functions of a Context. docs/rules.md is generated from TABLE.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from agent.decision import command_builders, conditions, safeguards, shutdown, sites, stuck_shutdown, suspension
from agent.decision.command import (
    AssignVips,
    CastVote,
    Command,
    ConfirmBootstrap,
    ContinueService,
    FinishIntent,
    PointEndpoints,
    ProbeVips,
    Resource,
    SealService,
    StopPointingEndpoints,
    SuspendService,
    UnsealService,
)
from agent.decision.context import Context
from agent.decision.election import handover, last_wal
from agent.decision.election.votes import should_vote_down, should_withdraw_vote
from agent.decision.operator import order_rules
from agent.decision.operator.intents import next_finished_intent
from agent.decision.routing import endpoints, stale_clients, vips


@dataclass(frozen=True, slots=True)
class Rule:
    """One rule. `commands` is called only if `matches` is true."""

    resource: Resource
    """At most one rule for each resource applies in a decision."""
    name: str
    sentence: str
    matches: Callable[[Context], bool]
    commands: Callable[[Context], tuple[Command, ...]]
    is_waiting: bool = False
    """The rule only waits for a command in progress, so it does not explain a decision."""


_MAIN_PROCESS_EXITED = "the main process has exited"
_NOT_RUNNING = "the service is no longer running"
CRASH_CAUSES = (_MAIN_PROCESS_EXITED, _NOT_RUNNING)
"""The causes of a fence that only cleans up after a service that has already exited."""

_lease = partial(Rule, Resource.LEASE)
_failsafe = partial(Rule, Resource.FAILSAFE)
_service = partial(Rule, Resource.SERVICE)
_settings = partial(Rule, Resource.SETTINGS)
_vote = partial(Rule, Resource.VOTE)
_receipt = partial(Rule, Resource.RECEIPT)
_remote = partial(Rule, Resource.REMOTE)
_intent = partial(Rule, Resource.INTENT)
_order = partial(Rule, Resource.ORDER)
_vips = partial(Rule, Resource.ROUTES)
_endpoints = partial(Rule, Resource.SIGNPOSTS)
_hooks = partial(Rule, Resource.HOOKS)

TABLE: tuple[Rule, ...] = (
    # -------- lease
    _lease(
        "recover",
        "An operator ordered a recovery with this member, and every node that is not assumed down has consented. Replace the lease.",
        order_rules.may_recover,
        order_rules.recover,
    ),
    _lease(
        "recovery-holds-lease",
        "A recovery is in progress. Do not take the lease, and renew it only until the service has stopped.",
        order_rules.suspends_lease_rules,
        command_builders.no_commands,
    ),
    _lease(
        "follow-site",
        "The group has moved to the other site, or a move here failed before the bootstrap. Give up any lease, and switch coordinators.",
        lambda ctx: sites.must_move(ctx.view, ctx.now),
        order_rules.follow_site,
    ),
    _lease(
        "lease-frozen",
        "The coordinator's data went back in time or was replaced. Do not renew or take the lease until `quorate recover` is run.",
        lambda ctx: ctx.view.coordination.went_back,
        command_builders.no_commands,
    ),
    _lease(
        "lease-busy",
        "Wait for the lease write that is in progress.",
        lambda ctx: ctx.is_busy(Resource.LEASE),
        command_builders.no_commands,
        is_waiting=True,
    ),
    _lease(
        "recreate-key",
        "The lease key was deleted. Only the leader recreates it, and only while its lease is valid.",
        conditions.must_recreate_key,
        command_builders.recreate_lease_key,
    ),
    _lease(
        "bootstrap",
        "Bootstrap once all others have confirmed that they are read-only. The running primary or the best member takes the lease.",
        conditions.can_bootstrap,
        command_builders.bootstrap,
    ),
    _lease(
        "release-lease",
        "The local service is fenced or demoted, and another member is eligible or this one cannot serve. Release the lease.",
        vips.can_release_lease,
        command_builders.release_lease,
    ),
    _lease(
        "renew",
        "Renew the lease when the renewal is due, or at once if the record must change.",
        conditions.is_renewal_due,
        command_builders.renew_lease,
    ),
    _lease(
        "reacquire-lease",
        "The record still names this node, its deadline has passed and the service is not writable. Reacquire it in a new epoch.",
        conditions.can_reacquire_lease,
        command_builders.reacquire_lease,
    ),
    _lease(
        "acquire-lease",
        "Take the lease if it was released, or if a quorum reports the primary down and the lease expired or it did not step down.",
        conditions.can_take_lease,
        command_builders.take_free_lease,
    ),
    _lease(
        "force-failover",
        "An operator ordered a failover to this member, the lease is free and no member is eligible. Take the lease.",
        order_rules.can_force_failover,
        order_rules.force_failover,
    ),
    # -------- failsafe
    _failsafe(
        "failsafe-busy",
        "Wait for the failsafe round that is in progress.",
        lambda ctx: ctx.is_busy(Resource.FAILSAFE),
        command_builders.no_commands,
        is_waiting=True,
    ),
    _failsafe(
        "extend-in-failsafe",
        "Renewals do not commit. Extend the lease in failsafe mode by asking the voters to block any failover.",
        conditions.must_request_promises,
        command_builders.request_promises,
    ),
    # -------- service
    _service(
        "leave-service-alone",
        "This agent is not admitted to the group, and has never managed the service. Do not start, stop or fence it.",
        lambda ctx: ctx.view.coordination.leaves_service_alone,
        command_builders.no_commands,
    ),
    _service(
        "fence-expired",
        "This node's lease has expired, and the service cannot be suspended or cannot continue. Kill it immediately.",
        suspension.must_kill,
        command_builders.fence_expired,
    ),
    _service(
        "stop-for-bootstrap",
        "The group cannot be bootstrapped around this running primary. Stop it cleanly, so that all members can confirm read-only.",
        conditions.must_stop_for_bootstrap,
        command_builders.stop("the group is not bootstrapped yet"),
    ),
    _service(
        "fence-without-lease",
        "The service accepts writes without a lease. Fence it.",
        conditions.must_fence_stray_primary,
        command_builders.fence("the service accepts writes without a lease"),
    ),
    _service(
        "fence-not-allowed",
        "The service accepts writes before the previous leader is known to be fenced. Fence it.",
        conditions.is_writable_before_predecessor_fenced,
        command_builders.fence("the service accepts writes before the previous leader is known to be fenced"),
    ),
    _service(
        "fence-forced-out",
        "This node lost the lease in a forced takeover. Fence the service in any state, so that the fencing can be confirmed.",
        conditions.must_fence_after_forced_takeover,
        command_builders.fence("the lease was taken in a forced takeover"),
    ),
    _service(
        "fence-remaining-processes",
        "The service has crashed, and its remaining processes could still commit or would delay a failover. Kill them.",
        conditions.must_fence_remaining_processes,
        command_builders.fence(_MAIN_PROCESS_EXITED),
    ),
    _service(
        "fence-hung",
        "The service has not responded for too long and is not saving the only copy of its data. Fence it for a restart or failover.",
        conditions.must_fence_hung_service,
        command_builders.fence_hung,
    ),
    _service(
        "fence-stalled",
        "The primary's disk hangs and another member is eligible. Fence it, because a clean stop would wait for that disk.",
        conditions.must_fence_stalled_primary,
        command_builders.fence("its disk was hanging", releases_lease=True),
    ),
    _service(
        "service-busy",
        "Wait for the service command that is in progress. Fencing does not wait, and following a former leader is abandoned.",
        conditions.is_service_busy,
        command_builders.no_commands,
        is_waiting=True,
    ),
    _service(
        "suspend",
        "This node's lease has expired, but no other node is known to have taken it. Suspend the primary immediately.",
        suspension.must_suspend,
        lambda ctx: (SuspendService(conditions.current_epoch(ctx)),),
    ),
    _service(
        "continue",
        "The lease of the suspended primary was extended, and the voters know of no later one. Let the primary continue.",
        suspension.may_continue,
        lambda ctx: (ContinueService(conditions.current_epoch(ctx)),),
    ),
    _service(
        "stay-suspended",
        "The primary is suspended. Wait until its lease is extended, another node leads or the watchdog kills it.",
        suspension.is_waiting,
        command_builders.no_commands,
    ),
    _service(
        "shut-down",
        "The host or the watchdog is about to stop. A leader hands over as in a switchover. Stop the service cleanly.",
        shutdown.must_stop,
        lambda ctx: command_builders.hand_over(ctx, "shutdown"),
    ),
    _service(
        "prepare-recovery",
        "A recovery is in progress. Stop a primary cleanly, start the service read-only if it is needed, and read its final position.",
        lambda ctx: order_rules.suspends_service_rules(ctx) and not ctx.is_shutting_down,
        order_rules.prepare_service,
    ),
    _service(
        "stop-for-resume",
        "A resume was requested, and the paused leader has lost its lease. Stop the primary cleanly, so that the lease can be reacquired.",
        conditions.must_stop_for_resume,
        command_builders.stop("the lease was lost during the pause", immediate=True),
    ),
    _service(
        "finish-shutdown",
        "A shutdown that the agent did not request has not ended in time. Stop the service cleanly, so that it can be started again.",
        stuck_shutdown.must_stop,
        command_builders.stop(stuck_shutdown.CAUSE, immediate=True),
    ),
    _service(
        "fence-stopping",
        "Such a shutdown cannot be finished, or a clean stop could expose commits that wait for a standby. Kill the service.",
        stuck_shutdown.must_kill,
        lambda ctx: command_builders.fence(stuck_shutdown.CAUSE, releases_lease=safeguards.fails_over_on_crash(ctx))(ctx),
    ),
    _service(
        "fence-failed-promotion",
        "The service cannot be promoted here, and another member is eligible or waiting cannot help. Fence it to release the lease.",
        conditions.must_fence_failed_promotion,
        command_builders.fence_to_release_lease,
    ),
    _service(
        "step-down-unfenced",
        "A required fencing layer is not available. Stop the service cleanly while the lease is still valid.",
        conditions.must_step_down_without_fencing,
        command_builders.stop("a required fencing layer is not available", immediate=True),
    ),
    _service(
        "step-down-voted-down",
        "A quorum reports the primary down and another member is eligible. Stop it cleanly, so that the lease can be released.",
        conditions.must_step_down_when_voted_out,
        command_builders.stop("a quorum of voters reports the service as down", immediate=True),
    ),
    _service(
        "switch-over",
        "A switchover was requested and the target is ready. Stop the primary cleanly, or demote a Redis.",
        conditions.must_switch_over,
        lambda ctx: command_builders.hand_over(ctx, safeguards.CAUSE_SWITCHOVER),
    ),
    _service(
        "step-down-for-better-member",
        "This member is unhealthy or its VIP has no link, or an eligible member has a higher priority. Stop or demote the primary.",
        conditions.must_step_down_for_better_member,
        lambda ctx: command_builders.hand_over(ctx, safeguards.step_down_cause(ctx)),
    ),
    _service(
        "fence-crashed",
        "The leader's service is down. Fence it to make sure that none of its processes remain.",
        conditions.must_fence_after_crash,
        command_builders.fence(_NOT_RUNNING),
    ),
    _service(
        "stay-down",
        "This node is shutting down. Do not start or promote the service.",
        shutdown.must_stay_down,
        command_builders.no_commands,
    ),
    _service(
        "reinit",
        "An operator ordered a rebuild of this member, and another member is the primary. Rewind, or copy the leader's data.",
        order_rules.is_rebuilding,
        order_rules.rebuild,
    ),
    _service(
        "leave-restore",
        "A point-in-time restore is pending in the data directory. Starting, promoting or rewinding the server would undo it.",
        lambda ctx: bool(ctx.view.service.pending_restore),
        command_builders.no_commands,
    ),
    _service(
        "restart-in-place",
        "The leader's service is down and no failover is wanted or possible. Restart it read-only under the same lease.",
        conditions.must_restart_in_place,
        command_builders.start,
    ),
    _service(
        "restart-standby",
        "The standby needs a restart. Stop it, so that it is started again.",
        conditions.must_restart,
        lambda ctx: command_builders.stop(ctx.view.service.restart_reason, immediate=True)(ctx),
    ),
    _service(
        "follow-successor",
        "The leader is handing over to its synchronous standby. Replicate from that member, so that its first commits need not wait.",
        handover.must_follow_successor,
        handover.follow_successor,
    ),
    _service(
        "stop-receiving",
        "The lease is free or was just taken, or the primary is stopping for this member. Stop replicating, and read the final position.",
        conditions.must_stop_receiving,
        command_builders.stop_receiving,
    ),
    _service(
        "fetch-wal",
        "This node could be promoted, but another standby has later WAL and would need a rewind. Fetch that WAL first.",
        lambda ctx: conditions.may_promote(ctx) and bool(last_wal.fetch(ctx)),
        last_wal.fetch,
    ),
    _service(
        "promote",
        "This node holds the lease and all safety conditions are met. Promote the service.",
        conditions.may_promote,
        command_builders.promote,
    ),
    _service(
        "seal",
        "The primary would be writable after a restart. Make it start read-only (seal it).",
        conditions.must_seal,
        lambda ctx: (SealService(conditions.current_epoch(ctx)),),
    ),
    _service(
        "unseal",
        "The group is paused. Remove the seal, so that the primary is still the primary after a manual restart.",
        conditions.may_unseal,
        lambda ctx: (UnsealService(conditions.current_epoch(ctx)),),
    ),
    _service("start", "The service is down. Start it read-only.", conditions.may_start, command_builders.start),
    _service(
        "keep-diverged",
        "The local data may have writes that the leader lacks. Keep it read-only and disconnected until an operator rebuilds it.",
        lambda ctx: ctx.diverged is not None,
        command_builders.keep_diverged,
    ),
    _service(
        "keep-cut-off",
        "This Redis replica is cut off, and the group may be recovered without it. Disconnect it, so that no full sync replaces its data.",
        conditions.may_be_overwritten,
        command_builders.stop_replication,
    ),
    _service(
        "follow",
        "Another member is the leader and the local history has not diverged from it. Replicate from it.",
        conditions.must_follow,
        command_builders.follow,
    ),
    _service(
        "rejoin",
        "Another member is the leader and the local history has diverged. Rewind, or reinitialise from a base backup.",
        conditions.must_rejoin,
        command_builders.rejoin,
    ),
    _service(
        "prepare-promotion",
        "The leader is handing over to this member. Set its slots and synchronous standby now, and undo that if it is not promoted.",
        handover.must_prepare,
        handover.prepare,
    ),
    # -------- settings
    _settings(
        "settings-busy",
        "Wait for the settings change that is in progress.",
        lambda ctx: ctx.is_busy(Resource.SETTINGS),
        command_builders.no_commands,
        is_waiting=True,
    ),
    _settings(
        "sync-names",
        "The primary's synchronous standbys differ from the wanted ones. Reconfigure it.",
        conditions.must_set_sync_names,
        command_builders.set_sync_names,
    ),
    _settings(
        "disconnect-clients",
        "This node was the primary, and clients may have been routed to it since. Disconnect them, so that pools reconnect to the leader.",
        stale_clients.must_disconnect,
        stale_clients.disconnect,
    ),
    # -------- votes
    _vote(
        "vote-busy",
        "Wait for the vote that is in progress, and until reads include this node's last write.",
        lambda ctx: ctx.is_busy(Resource.VOTE) or ctx.view.coordination.is_read_stale,
        command_builders.no_commands,
        is_waiting=True,
    ),
    _vote(
        "recovery-holds-votes",
        "A recovery is in progress. Do not vote.",
        lambda ctx: ctx.recovery is not None,
        command_builders.no_commands,
    ),
    _vote(
        "confirm-bootstrap",
        "The group is not bootstrapped. Confirm that the service is read-only and will stay so without a lease.",
        conditions.must_confirm_bootstrap,
        lambda _: (ConfirmBootstrap(0),),
    ),
    _vote(
        "vote-for-failover",
        "The primary fails this node's probe, and its lease is not being renewed or `patience` has elapsed. Vote for a failover.",
        lambda ctx: should_vote_down(ctx) and ctx.may_try(CastVote),
        command_builders.vote(down=True),
    ),
    _vote(
        "withdraw-vote",
        "The primary is healthy again, or its lease is being renewed again. Withdraw the vote with a committed write.",
        lambda ctx: should_withdraw_vote(ctx) and ctx.may_try(CastVote),
        command_builders.vote(down=False),
    ),
    # -------- fencing confirmations and remote fencing
    _receipt(
        "confirmation-busy",
        "Wait for the fencing confirmation that is being written.",
        lambda ctx: ctx.is_busy(Resource.RECEIPT),
        command_builders.no_commands,
        is_waiting=True,
    ),
    _receipt(
        "confirm-fencing",
        "This node lost the lease in a forced takeover and has fenced its service. Confirm it, so that the new leader need not wait.",
        conditions.may_write_receipt,
        command_builders.write_receipt,
    ),
    _remote(
        "remote-busy",
        "Wait for the remote fencing that is in progress.",
        lambda ctx: ctx.is_busy(Resource.REMOTE),
        command_builders.no_commands,
        is_waiting=True,
    ),
    _remote(
        "fence-remotely",
        "A former primary still accepts writes after its lease expired, and this member is the candidate. Fence it remotely.",
        conditions.must_fence_remotely,
        command_builders.fence_remotely,
    ),
    # -------- operator requests
    _intent(
        "intent-busy",
        "Wait for the request that is being completed, and until reads include this node's last write.",
        lambda ctx: ctx.is_busy(Resource.INTENT) or ctx.view.coordination.is_read_stale,
        command_builders.no_commands,
        is_waiting=True,
    ),
    _intent(
        "finish-intent",
        "An operator's request has succeeded, was refused or timed out. Record the result and close the request.",
        lambda ctx: next_finished_intent(ctx) is not None and not ctx.view.coordination.went_back and ctx.may_try(FinishIntent),
        command_builders.finish_intent,
    ),
    # -------- orders
    _order(
        "order-busy",
        "Wait for the change to an order that is in progress.",
        lambda ctx: ctx.is_busy(Resource.ORDER),
        command_builders.no_commands,
        is_waiting=True,
    ),
    _order(
        "finish-order",
        "An operator's order has ended, is obsolete or has timed out. Record the result and close it.",
        lambda ctx: bool(order_rules.finish_order(ctx)),
        order_rules.finish_order,
    ),
    _order(
        "consent",
        "A recovery is in progress and the local service is not writable. Accept this coordinator, give up the lease and tell the others.",
        order_rules.must_consent,
        order_rules.consent,
    ),
    # -------- VIPs
    _vips(
        "leave-vips-alone",
        "This agent is not admitted to the group, and has never managed the service. Do not remove a VIP.",
        lambda ctx: ctx.view.coordination.leaves_service_alone,
        command_builders.no_commands,
    ),
    _vips(
        "remove-vips",
        "A VIP is assigned here, but this node is not the leader or its service is down. Remove the VIP, after any fencing.",
        vips.must_remove,
        command_builders.remove_vips,
    ),
    _vips(
        "vips-busy",
        "Wait for the VIP change that is in progress. A removal does not wait.",
        lambda ctx: ctx.is_busy(Resource.ROUTES),
        command_builders.no_commands,
        is_waiting=True,
    ),
    _vips(
        "assign-vips",
        "This node holds a valid lease and its service accepts writes. Assign the VIPs.",
        vips.must_assign,
        lambda ctx: (AssignVips(conditions.current_epoch(ctx)),),
    ),
    _vips(
        "probe-vips",
        "After an election, and periodically on the leader, check whether another host answers for the VIPs.",
        vips.must_probe,
        lambda ctx: (ProbeVips(conditions.current_epoch(ctx)),),
    ),
    # -------- DNS records and proxies
    _endpoints(
        "endpoints-busy",
        "Wait for the change of DNS records and proxies that is in progress.",
        lambda ctx: ctx.is_busy(Resource.SIGNPOSTS),
        command_builders.no_commands,
        is_waiting=True,
    ),
    _endpoints(
        "stop-updating-endpoints",
        "This node is no longer the primary. Stop maintaining DNS records and proxies; the next leader updates them.",
        endpoints.must_stop_pointing,
        lambda ctx: (StopPointingEndpoints(conditions.current_epoch(ctx)),),
    ),
    _endpoints(
        "update-endpoints",
        "This node holds a valid lease and its service accepts writes. Point DNS records and proxies at it, and keep them there.",
        endpoints.must_point,
        lambda ctx: (PointEndpoints(conditions.current_epoch(ctx)),),
    ),
    # -------- hooks
    _hooks(
        "run-no-hooks",
        "This agent is not admitted to the group, and has never managed the service. Do not run any hook.",
        lambda ctx: ctx.view.coordination.leaves_service_alone,
        command_builders.no_commands,
    ),
    _hooks(
        "hooks-busy",
        "Wait for the hooks that are running.",
        lambda ctx: ctx.is_busy(Resource.HOOKS),
        command_builders.no_commands,
        is_waiting=True,
    ),
    _hooks(
        "run-hooks",
        "This node was elected and has its VIPs, was demoted and has none, or its service failed. Run the configured hooks.",
        vips.must_run_hooks,
        command_builders.run_hooks,
    ),
)
