"""Directed schedules of votes and failsafe acknowledgements."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.group import Durability
from agent.simulation.consul import Fate
from agent.simulation.directed.schedule import FORCED, TWO_VOTERS, WITH_WITNESS, configure, directed, plan_of, usual
from agent.simulation.directed.stage import Moves, Stage, writes_lease, writes_vote
from agent.simulation.plan import NAMES


def _promised_by_the_third(stage: Stage) -> Moves:
    """The holder lives by the third host's promises for a while, and then loses it."""
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.part_from_consul(holder)
    stage.part(holder.name, [heir.name])
    yield 3.6 + stage.rng.uniform(0.0, 1.2)
    stage.part(holder.name, [third.name])


def _cut_off_with_a_friend(stage: Stage) -> Moves:
    """The leader reaches neither Consul nor its standby; a witness that hears all goes on promising."""
    yield from stage.led()
    holder, heir, _ = stage.cast()
    stage.part_from_consul(holder)
    stage.part(holder.name, [heir.name])


@directed("standby-out-of-reach", family="late", plan=lambda seed: plan_of(seed, WITH_WITNESS, lasts_s=70.0))
def wait_for_a_standby_out_of_reach(stage: Stage) -> Moves:
    """A leader lives by the promises of a witness, and its commits wait.

    In sync no commit ends, and the standby has everything: it has to lead.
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
    """A leader that lived by promises is lost, with more than max_lag.

    In async it writes on, and is lost: the standby lacks all that no renewal could tell of.
    """
    yield from _cut_off_with_a_friend(stage)
    holder, _, _ = stage.cast()
    yield 30.0
    holder.power_off()
    yield 20.0


@directed("promised-then-cut", family="A6", plan=usual())
def promised_then_cut(stage: Stage) -> Moves:
    """A holder lives by promises, and then loses who gave them.

    The holder lives by the third host's promises for a while, and then loses it.
    """
    yield from _promised_by_the_third(stage)


@directed("vote-of-the-dead", family="C3", plan=usual(60.0, patience_s=3.0))
def vote_and_die(stage: Stage) -> Moves:
    """A voter died long ago with its vote standing.

    The third host called it down long ago, and is dead since; the heir alone is no quorum.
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
    """A voter's last heartbeat arrives while the candidate cannot read.

    The heir reads nothing for a while; in it the third host calls the holder down and dies.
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
    """Voters called the service down; then its agent asks one of them for a promise.

    Both call the service of a holder down that is cut off; then its agent, which lives, reaches the third alone.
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
    """A voter promises, and its agent is killed and starts again.

    The third host promises, and its agent is killed.
    """
    yield from _promised_by_the_third(stage)
    _, _, third = stage.cast()
    third.kill_agent()


@directed("voter-loses-its-folder", family="A16", plan=usual())
def promise_and_lose_the_folder(stage: Stage) -> Moves:
    """A voter promises, and its agent is killed and its state folder lost."""
    yield from _promised_by_the_third(stage)
    _, _, third = stage.cast()
    third.forget()


@directed("voter-dies-after-its-vote", family="A9", plan=usual())
def vote_in_flight(stage: Stage) -> Moves:
    """A vote is on its way as its voter dies, and is asked to promise after its restart.

    Consul sits on the third host's vote; its agent is killed, forgets, and is asked to promise.
    """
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
    """Fewer voters commit, the answer is lost, and the holder reaches only the one that was dropped.

    Three voters become two: it commits, the answer is lost, and the holder reaches only the one that is dropped.
    """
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
    """More voters are sent and lost, the agent dies, and reaches only the new one.

    Two voters become three: it is lost, the holder's agent is killed, and it reaches only the new one.
    """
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
    """A takeover is on its way as one of the votes that it counts is withdrawn.

    Consul sits on the takeover; the voter that it counts starts anew, and takes back what it does not see itself.
    """
    yield from stage.led()
    holder, heir, third = stage.cast()
    stage.isolate(holder)
    stage.gate(lambda r: writes_lease(r, heir), Fate(delay_s=1.0 + stage.rng.uniform(0.0, 1.0)), third.kill_agent)


@directed("taker-restarts", family="votes", plan=usual())
def restart_the_taker(stage: Stage) -> Moves:
    """An agent restarts while its takeover is in flight.

    The same with the one who sent it: its next life takes its own vote back.
    """
    yield from stage.led()
    holder, heir, _ = stage.cast()
    stage.isolate(holder)
    stage.gate(lambda r: writes_lease(r, heir), Fate(delay_s=1.0 + stage.rng.uniform(0.0, 1.0)), heir.kill_agent)


@directed("vote-of-an-older-epoch", family="C3", plan=FORCED)
def leave_an_old_vote(stage: Stage) -> Moves:
    """A vote against the holder of before still stands.

    The third host's vote of the epoch before still stands; only one other calls the new holder down.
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
