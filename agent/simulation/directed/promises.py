"""Directed schedules of votes and failsafe acknowledgements."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.group import Durability
from agent.simulation.consul import Fate
from agent.simulation.directed.schedule import FORCED, TWO_VOTERS, WITH_WITNESS, configure, directed, plan_of, usual
from agent.simulation.directed.stage import Moves, Stage, writes_lease, writes_vote
from agent.simulation.plan import NAMES


def _promised_by_the_third(stage: Stage) -> Moves:
    """Keep the leader in failsafe mode with the third host's acknowledgements for a while, and then partition the two."""
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.part_from_consul(holder)
    stage.part(holder.name, [heir.name])
    yield 3.6 + stage.rng.uniform(0.0, 1.2)
    stage.part(holder.name, [third.name])


def _cut_off_with_a_friend(stage: Stage) -> Moves:
    """Partition the leader from Consul and its standby. The witness still reaches every host, and keeps acknowledging the leader."""
    yield from stage.led()
    holder, heir, _ = stage.cast()
    stage.part_from_consul(holder)
    stage.part(holder.name, [heir.name])


@directed("standby-out-of-reach", family="late", plan=lambda seed: plan_of(seed, WITH_WITNESS, lasts_s=70.0))
def wait_for_a_standby_out_of_reach(stage: Stage) -> Moves:
    """A witness keeps the leader in failsafe mode, while its commits wait for an unreachable standby.

    In `sync` mode no commit can finish. The standby has every acknowledged write, and must take over.
    """
    yield from _cut_off_with_a_friend(stage)
    holder, _, _ = stage.cast()
    yield from stage.another_leads(holder, "commits wait for a standby that is well and may not lead", within_s=40.0)


@directed(
    "written-by-promises",
    family="late",
    plan=lambda seed: plan_of(seed, replace(WITH_WITNESS, durability=Durability.ASYNC, max_lag_bytes=20), lasts_s=80.0),
)
def write_on_by_promises(stage: Stage) -> Moves:
    """A leader in failsafe mode writes more than max_lag, and is then lost.

    In `async` mode it keeps accepting writes. The standby lacks them, and no renewal has recorded their position.
    """
    yield from _cut_off_with_a_friend(stage)
    holder, _, _ = stage.cast()
    yield 30.0
    holder.power_off()
    yield 20.0


@directed("promised-then-cut", family="A6", plan=usual())
def promised_then_cut(stage: Stage) -> Moves:
    """A leader in failsafe mode loses contact with the voter that acknowledges it."""
    yield from _promised_by_the_third(stage)


@directed("vote-of-the-dead", family="C3", plan=usual(60.0, patience_s=3.0))
def vote_and_die(stage: Stage) -> Moves:
    """A voter died long ago, and its vote against the leader is still stored.

    The candidate's own vote is not a quorum.
    """
    yield from stage.led()
    holder, _, third = stage.cast()
    stage.part(holder.name, [third.name])
    yield from stage.until(lambda: stage.says_down(third.name), 20.0)
    third.kill_agent(restart_s=80.0)
    stage.join(holder.name, [third.name])
    yield 30.0 + stage.rng.uniform(0, 2)
    stage.isolate(holder)


@directed("vote-of-who-died-in-a-gap", family="C3", plan=usual(50.0))
def vote_and_die_in_a_gap(stage: Stage) -> Moves:
    """A voter's last heartbeat arrives while the candidate cannot read from Consul.

    During that time the third host votes against the leader, and dies.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.part_from_consul(heir)
    stage.isolate(holder)
    yield from stage.until(lambda: stage.says_down(third.name))
    yield 1.0 + stage.rng.uniform(0.0, 1.0)
    third.kill_agent(restart_s=50.0)
    yield 27.0
    stage.join(heir.name, stage.world.consul.servers)


@directed("frozen-service-behind-a-cut", family="votes", plan=usual())
def freeze_behind_a_cut(stage: Stage) -> Moves:
    """The leader requests a failsafe acknowledgement from a voter that has voted against it.

    Both voters have voted against the isolated leader, whose server is frozen. Its agent then reconnects to the third host only.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.keep_frozen(holder, 20.0)
    stage.isolate(holder)
    yield from stage.until(lambda: stage.says_down(heir.name) and stage.says_down(third.name))
    yield stage.rng.uniform(0.0, 0.5)
    stage.join(holder.name, [third.name])


@directed("voter-dies-after-its-promise", family="A16", plan=usual())
def promise_and_die(stage: Stage) -> Moves:
    """A voter's agent restarts after it has sent a failsafe acknowledgement."""
    yield from _promised_by_the_third(stage)
    _, _, third = stage.cast()
    third.kill_agent()


@directed("voter-loses-its-folder", family="A16", plan=usual())
def promise_and_lose_the_folder(stage: Stage) -> Moves:
    """A voter's agent restarts without its state directory after it has sent a failsafe acknowledgement."""
    yield from _promised_by_the_third(stage)
    _, _, third = stage.cast()
    third.forget()


@directed("voter-dies-after-its-vote", family="A9", plan=usual())
def vote_in_flight(stage: Stage) -> Moves:
    """A voter restarts while its vote is in flight, and is then asked for a failsafe acknowledgement."""
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.keep_frozen(holder, 20.0)
    stage.part_from_consul(holder)
    stage.part(holder.name, [heir.name, third.name])

    def die() -> None:
        third.kill_agent()
        stage.join(holder.name, [third.name])

    stage.gate(lambda r: writes_vote(r, third, down=True), Fate(delay_s=2.5 + stage.rng.uniform(0.0, 1.0)), die)


@directed("voters-change-in-the-dark", family="A5", plan=lambda seed: plan_of(seed, WITH_WITNESS, lasts_s=28.0))
def drop_a_voter(stage: Stage) -> Moves:
    """The removal of a voter commits, the response is lost, and the leader can reach only the removed voter."""
    yield from stage.led()
    holder, heir, _ = stage.cast()

    def cut() -> None:
        stage.part_from_consul(holder)
        stage.part(holder.name, [heir.name])

    stage.gate(lambda r: writes_lease(r, holder, lambda record: len(record.voters) == 2), Fate(loses_answer=True), cut)
    for name in NAMES:
        configure(stage.world, name, TWO_VOTERS)


@directed("voters-change-and-the-agent-dies", family="A5", plan=lambda seed: plan_of(seed, WITH_WITNESS, lasts_s=28.0))
def add_a_voter_and_die(stage: Stage) -> Moves:
    """The addition of a voter is lost, the leader's agent restarts, and it can reach only the new voter."""
    for name in NAMES:
        stage.world.hosts[name].spec = TWO_VOTERS
    yield from stage.led()
    holder, heir, _ = stage.cast()

    def cut() -> None:
        stage.part_from_consul(holder)
        stage.part(holder.name, [heir.name])
        holder.kill_agent()

    stage.gate(lambda r: writes_lease(r, holder, lambda record: len(record.voters) == 3), Fate(is_dropped=True), cut)
    for name in NAMES:
        configure(stage.world, name, WITH_WITNESS)


@directed("voter-restarts-as-it-is-counted", family="votes", plan=usual())
def restart_a_counted_voter(stage: Stage) -> Moves:
    """A vote is withdrawn while a takeover that counts it is in flight.

    Consul delays the takeover. The voter restarts, and withdraws the vote because it has not observed the failure itself.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.isolate(holder)
    stage.gate(lambda r: writes_lease(r, heir), Fate(delay_s=1.0 + stage.rng.uniform(0.0, 1.0)), third.kill_agent)


@directed("taker-restarts", family="votes", plan=usual())
def restart_the_taker(stage: Stage) -> Moves:
    """An agent restarts while its takeover is in flight.

    After the restart it withdraws its own vote.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    stage.isolate(holder)
    stage.gate(lambda r: writes_lease(r, heir), Fate(delay_s=1.0 + stage.rng.uniform(0.0, 1.0)), heir.kill_agent)


@directed("vote-of-an-older-epoch", family="C3", plan=FORCED)
def leave_an_old_vote(stage: Stage) -> Moves:
    """A vote against the previous leader is still stored.

    The third host cast it in the previous epoch. Only one node votes against the new leader.
    """
    yield from stage.led()
    former, _, third = stage.cast()
    stage.part(former.name, [third.name])
    yield from stage.until(lambda: stage.says_down(third.name))
    former.kill_service("it crashed")
    yield from stage.until(lambda: stage.is_led_by_another(former))
    stage.join(former.name, [third.name])
    yield from stage.led()
    holder, _, _ = stage.cast()
    stage.part_from_consul(holder)
    stage.part(holder.name, [former.name])
