"""Hypothesis strategies for random group states, written like scenario files.

They include states that no agent would ever see, and serve to test properties that must hold for any view.
"""

from collections.abc import Mapping
from typing import Any

from hypothesis import strategies as st

from agent.decision.memory import Memory
from tests.scenarios.building import Scene, build, memory
from tests.scenarios.reading import load_all
from tests.scenarios.values import Moment, merge

STEPS = [step for scenario in load_all() for step in scenario.steps]

NODES = ["pg1", "pg2", "pg3"]
STATES = ["down", "starting", "standby", "primary", "crashed", "hung", "unknown"]
EPOCHS = [6, 7, 8]

AGES_S = st.one_of(
    st.sampled_from([0.0, 0.1, 0.3, 0.5, 0.9, 1.0, 1.1, 2.4, 2.5, 2.9, 3.0, 3.1, 4.5, 5.0, 5.6, 5.7, 5.9, 6.2, 9.9, 10.1, 59.5, 100.0]),
    st.floats(0, 12, allow_nan=False).map(lambda s: round(s, 3)),
)
PAST_TIMES = AGES_S.map(lambda s: Moment(-s))
DEADLINES = st.sampled_from([-1.0, -0.2, 0.2, 0.45, 0.6, 1.5, 4.0]).map(Moment)
POSITIONS = st.sampled_from([[1, 900], [2, 2000], [2, 3500], [3, 4000], [3, 5000], [3, 9000], [4, 5000], "none"])


DEBTS = [[], [[6, "pg3", 4.0]], [[5, "pg1", 4.0, "boot-pg1", "n5"], [6, "pg2", 1.0, "boot-pg2", "n6"]]]


def any_subset(**strategies: st.SearchStrategy[Any]) -> st.SearchStrategy[dict[str, Any]]:
    """Return a strategy for mappings that contain any subset of the given keys."""
    return st.fixed_dictionaries({}, optional=strategies)


OUTCOME = any_subset(ok=st.booleans(), ended=PAST_TIMES, failures=st.integers(0, 6))
COMMANDS = [
    *("RenewLease", "TakeLease", "VacateLease", "FormGroup", "CastVote", "GiveWord", "FenceService", "StopService", "StartService"),
    *("StopReceiving", "FollowLeader", "RejoinService", "PromoteService", "SealService", "SetSyncNames", "FinishIntent"),
    *("AskPromises", "WriteReceipt", "FenceRemotely", "FetchWal", "PreparePromotion"),
    *("RaiseRoutes", "DropRoutes", "ProbeRoutes", "PointSignposts", "RestSignposts", "RunHooks"),
]
REPLICAS = st.lists(
    any_subset(
        streaming=st.booleans(), flushed=st.sampled_from([3500, 5000]), sync=st.booleans(), heard=st.one_of(PAST_TIMES, st.just("never"))
    ).flatmap(lambda r: st.sampled_from(NODES).map(lambda n: {"name": n, **r})),
    max_size=2,
)

GROUP = any_subset(
    durability=st.sampled_from(["async", "sync"]),
    on_crash=st.sampled_from(["failover", "restart"]),
    witnesses=st.just(["edge1"]),
    members=st.sampled_from([{"pg1": {}, "pg2": {}}, {"pg1": {"priority": 0}, "pg2": {}, "pg3": {"nofailover": True}}, {"pg1": {}}]),
    hooks=st.sampled_from([["elected"], ["elected", "defeated"]]),
    fences=st.sampled_from([[], ["watchdog"], ["seal", "watchdog", "kernel"]]),
    ttl=st.sampled_from([1.0, 0.5, 5.0]),
    failsafe=st.booleans(),
    remote_fence=st.booleans(),
    cooldown=st.sampled_from([1.0, 5.0]),
    forced_takeovers=st.sampled_from([1, 3]),
    patience=st.sampled_from([1.0, 10.0]),
)
LEASE = st.one_of(
    st.just("none"),
    any_subset(
        key=st.sampled_from(["present", "absent", "unreadable"]),
        holder=st.sampled_from([*NODES, "stranger"]),
        state=st.sampled_from(["held", "vacated"]),
        moved=PAST_TIMES,
        wait=st.sampled_from([1.0, 7.0]),
        paused=st.booleans(),
        sync_set=st.sampled_from([[], ["pg2"], ["pg3"], None]),
        heir=st.sampled_from([None, "pg2", "pg3"]),
        final_position=st.sampled_from([None, [3, 5000], [3, 7000]]),
        wrote_to=st.sampled_from([None, [3, 5000], [3, 7000]]),
        required=st.sampled_from([None, [3, 5000], [3, 5001]]),
        debts=st.sampled_from(DEBTS),
        overrides=st.sampled_from([[{}], [{"node": "pg2", "copy_all": True}]]),
        forced_epochs=st.sampled_from([[], [6], [4, 5, 6]]),
        shared=st.sampled_from(["", "other terms"]),
        locked_by=st.sampled_from(["none", "s-other"]),
        promotions=st.sampled_from([[], [[7, "pg2", 3, 2, 3000]], [[5, "pg1", 2, 1, 1000], [7, "pg1", 3, 2, 3000]]]),
    ),
)
HELD_LEASE = st.one_of(
    st.just("none"),
    any_subset(
        sent=st.one_of(PAST_TIMES, st.just("unknown")),
        began=PAST_TIMES,
        adopted_deadline=DEADLINES,
        promised=PAST_TIMES,
        asked=PAST_TIMES,
        index=st.just(0),
        attempts=st.lists(
            any_subset(
                sent=PAST_TIMES, state=st.sampled_from(["held", "vacated"]), sync_set=st.sampled_from([[], ["pg2"]]), paused=st.booleans()
            ),
            max_size=2,
        ),
        record=any_subset(debts=st.sampled_from(DEBTS), paused=st.booleans(), sync_set=st.sampled_from([[], ["pg2"]])),
    ),
)
SERVICE = any_subset(
    state=st.sampled_from(STATES),
    since=PAST_TIMES,
    initialised=st.booleans(),
    position=POSITIONS,
    history=st.sampled_from([[], [[1, 1000]], [[1, 1000], [2, 2500]]]),
    upstream=st.sampled_from(["pg1", "pg3", "none"]),
    receiving=st.booleans(),
    stopped_for_epoch=st.sampled_from([6, 7]),
    sealed=st.booleans(),
    sync_names=st.sampled_from([[], ["pg2"], ["pg3"]]),
    sync_effective_lsn=st.sampled_from([None, 4000]),
    replicas=REPLICAS,
    own_timelines=st.just([[6, 3]]),
)
PRIMARY_SIGHTING = st.tuples(st.sampled_from(NODES), st.sampled_from(EPOCHS), st.sampled_from([0.0, 0.4, 2.9])).map(list)
MEMBER = st.one_of(
    st.just("none"),
    any_subset(
        state=st.sampled_from(STATES),
        position=POSITIONS,
        heard=PAST_TIMES,
        stopped_for_epoch=st.sampled_from([6, 7]),
        system_identifier=st.just("other"),
        problem=st.just("its disk is full"),
        sightings=st.lists(
            st.tuples(st.sampled_from(NODES), st.sampled_from(EPOCHS), st.sampled_from([0.0, 0.4, 2.9])).map(list), max_size=2
        ),
        shared=st.sampled_from([[], ["other terms"]]),
        promised_epoch=st.sampled_from(EPOCHS),
        consent=st.just("o"),
    ),
)
FENCES = any_subset(
    standing=st.sampled_from([[], ["seal", "watchdog"]]),
    watchdog_alive=st.booleans(),
    paused=st.booleans(),
    suspendable=st.booleans(),
    suspended=st.sampled_from([False, False, True]),
    armed=st.one_of(st.just("none"), st.fixed_dictionaries({"epoch": st.sampled_from(EPOCHS), "deadline": DEADLINES})),
)
VOTE = any_subset(down=st.booleans(), epoch=st.sampled_from(EPOCHS))
INTENT = st.fixed_dictionaries(
    {"kind": st.sampled_from(["switchover", "pause", "resume"])},
    optional={"to": st.sampled_from(NODES), "epoch": st.sampled_from(EPOCHS), "seen": PAST_TIMES, "index": st.integers(1, 9)},
)
ORDER = st.fixed_dictionaries(
    {"kind": st.sampled_from(["failover", "recover", "reinit"])},
    optional={
        "node": st.sampled_from(NODES),
        "seen": PAST_TIMES,
        "keeps_primary": st.booleans(),
        "copy_all": st.booleans(),
        "awaited": st.just(NODES),
    },
)

GIVEN_STRATEGIES: dict[str, st.SearchStrategy[Any]] = {
    "node": st.sampled_from([*NODES, "edge1"]),
    "group": GROUP,
    "lease": LEASE,
    "held_lease": HELD_LEASE,
    "service": SERVICE,
    "members": st.dictionaries(st.sampled_from([*NODES, "edge1"]), MEMBER, max_size=3),
    "fences": FENCES,
    "votes": st.dictionaries(st.sampled_from([*NODES, "edge1"]), VOTE, max_size=3),
    "confirmations": st.dictionaries(st.sampled_from(NODES), any_subset(position=POSITIONS), max_size=3),
    "intents": st.lists(INTENT, max_size=3),
    "orders": st.lists(ORDER, max_size=1),
    "observation": st.one_of(
        st.just("none"), any_subset(writable=st.sampled_from([True, False, "unknown"]), asked=PAST_TIMES, since=PAST_TIMES)
    ),
    "in_flight": st.lists(st.sampled_from(COMMANDS), max_size=2),
    "outcomes": st.dictionaries(st.sampled_from(COMMANDS), OUTCOME, max_size=3),
    "vips": st.lists(
        any_subset(present=st.sampled_from([True, False, "unknown"]), rival=st.sampled_from(["", "02:00:00:00:00:02"]), asked=PAST_TIMES),
        max_size=1,
    ),
    "endpoints": st.lists(st.sampled_from([*EPOCHS, "none"]), max_size=2),
    "last_hook_run": st.fixed_dictionaries({"epoch": st.sampled_from(EPOCHS), "role": st.sampled_from(["elected", "defeated"])}),
    "promise": any_subset(epoch=st.sampled_from([*EPOCHS, "any"]), given=PAST_TIMES, wait=st.sampled_from([1.0, 7.0])),
    "vote_is_uncertain": st.booleans(),
    "receipts": st.dictionaries(
        st.sampled_from(NODES), any_subset(epoch=st.sampled_from(EPOCHS), nonces=st.just(["n5", "n6"])), max_size=2
    ),
    "forced": st.dictionaries(st.sampled_from([4, 5, 6]), PAST_TIMES, max_size=3),
    "last_read_at": st.one_of(PAST_TIMES, st.just("never")),
    "session": st.just("none"),
    "lags": st.booleans(),
    "went_back": st.booleans(),
    "connected_since": PAST_TIMES,
    "highest_reported_epoch": st.sampled_from([0, 7, 8]),
    "highest_reported_sequence": st.sampled_from([0, 41, 42]),
    "highest_epoch": st.sampled_from([0, 6, 7, 8]),
}
MEMORY = any_subset(
    situation_since=PAST_TIMES,
    sync_missing_since=PAST_TIMES,
    unwritable_since=PAST_TIMES,
    lease_free_since=PAST_TIMES,
    voted_out_since=PAST_TIMES,
    debts_seen_at=PAST_TIMES,
    confirmation_due_since=PAST_TIMES,
    vetoed_since=PAST_TIMES,
    situation=st.sampled_from(["leading", "crashed", "promoting", "vacant"]),
)


def _shifted(raw: Any, offset_s: float) -> Any:
    """Return `raw` with every time in it moved `offset_s` seconds later."""
    if isinstance(raw, Moment):
        return Moment(raw + offset_s)
    if isinstance(raw, Mapping):
        return {key: _shifted(value, offset_s) for key, value in raw.items()}
    return [_shifted(value, offset_s) for value in raw] if isinstance(raw, list) else raw


@st.composite
def scenes(draw: st.DrawFn) -> tuple[Scene, Memory]:
    """Draw a step of a real scenario, change up to four of its sections at random, and return it with a random memory."""
    step = draw(st.sampled_from(STEPS))
    given = dict(step.given)
    for key in draw(st.lists(st.sampled_from(sorted(GIVEN_STRATEGIES)), max_size=4, unique=True)):
        change = {key: _shifted(draw(GIVEN_STRATEGIES[key]), step.at_s)}
        given = merge(given, change) if draw(st.booleans()) else {**given, **change}
    return build(given, step.at_s), memory(_shifted(draw(MEMORY), step.at_s))
