"""Mutants of the rules for a shutdown that the agent did not request."""

from agent.decision import stuck_shutdown
from agent.decision.replication import durability
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_everywhere


@mutant("shutdown-is-awaited", violates="progress-after-heal", schedule="shutdown-waits-for-a-client")
def shutdown_is_awaited() -> Patch:
    """The agent waits without end for a shutdown that a client holds up."""
    return patch_everywhere(stuck_shutdown.is_overdue, lambda _ctx: False)


@mutant("redis-shutdown-is-awaited", violates="progress-after-heal", schedule="redis-shutdown-waits-for-a-replica")
def redis_shutdown_is_awaited() -> Patch:
    """The agent waits without end for a Redis that waits for its replicas."""
    return patch_everywhere(stuck_shutdown.is_overdue, lambda _ctx: False)


@mutant("shutdown-exposes-commits", violates="no-acknowledged-loss", schedule="shutdown-with-waiting-commits")
def shutdown_exposes_commits() -> Patch:
    """A primary with a sync set gets a fast shutdown, which shows commits that the synchronous standby lacks."""
    return patch_everywhere(stuck_shutdown.may_expose_commits, lambda _ctx: False)


@mutant("failed-stop-is-repeated", violates="progress-after-heal", schedule="shutdown-cannot-be-finished")
def failed_stop_is_repeated() -> Patch:
    """A server that is stuck in its shutdown is never killed, although every stop fails."""
    return patch_everywhere(stuck_shutdown.has_stop_failed, lambda _ctx: False)


@mutant("finished-shutdown-fails-over", violates="no-acknowledged-loss", schedule="shutdown-ahead-of-the-standby")
def finished_shutdown_fails_over() -> Patch:
    """In `async`, a finished shutdown counts as a crash, so a standby without the last commits is promoted."""
    return patch_everywhere(stuck_shutdown.prefers_a_restart, lambda _ctx, _stop: False)


@mutant("shutdown-uses-restart-timeout", violates="no-acknowledged-loss", schedule="shutdown-ahead-of-the-standby")
def shutdown_uses_restart_timeout() -> Patch:
    """restart_timeout runs during the shutdown, and leaves no time for the restart."""
    return patch_everywhere(stuck_shutdown.delays_restart_timeout, lambda _ctx: False)


@mutant("shutdown-is-finished-in-a-pause", violates="progress-after-heal", schedule="shutdown-in-a-pause")
def shutdown_is_finished_in_a_pause() -> Patch:
    """The agent cuts short a shutdown that the operator has begun in a pause."""
    return patch_everywhere(stuck_shutdown.is_left_to_the_operator, lambda _ctx: False)


@mutant("shutdown-blocks-a-resume", violates="progress-after-heal", schedule="shutdown-of-the-paused-leader")
def shutdown_blocks_a_resume() -> Patch:
    """A shutdown is never finished in a pause, even if the pause cannot end before it does."""
    return patch_everywhere(stuck_shutdown.delays_a_resume, lambda _ctx: False)


@mutant("stopping-standby-stays-synchronous", violates="progress-after-heal", schedule="shutdown-in-a-pause")
def stopping_standby_stays_synchronous() -> Patch:
    """A standby that cannot be promoted, because it is shutting down, stays the only member of the sync set."""
    return patch_everywhere(durability.replaceable_stopping, lambda *_: set())


@mutant("shutdown-blocks-the-bootstrap", violates="progress-after-heal", schedule="shutdown-before-the-bootstrap")
def shutdown_blocks_the_bootstrap() -> Patch:
    """A shutdown is never finished before the group has a lease."""
    return patch_everywhere(stuck_shutdown.delays_the_bootstrap, lambda _: False)
