import pickle
from dataclasses import dataclass

import pytest

from agent.configuration.loader import parse
from agent.monitoring.catalogue import catalogue_of
from agent.monitoring.cloudspaces import cloudspace_of, cloudspace_status
from agent.monitoring.facts import flatten
from agent.monitoring.probing import Outcome, Prober
from agent.monitoring.worker.pool import WorkerCheck, WorkerPool
from agent.monitoring.worker.protocol import MAX_REPLY_BYTES, MAX_SENTENCE, decode_reply, encode_reply, reply_of
from checks.base import CheckOptions, Facts, Level, Result, Status
from checks.cloudspace.facts import CloudspaceFacts, Pool
from checks.loading import known_kinds, load_kind
from checks.network import Progress, TargetCheck
from tests.unit.agent.configuration.conftest import BASE
from tests.unit.agent.monitoring.test_cloudspaces import RUNNERS
from tests.unit.agent.monitoring.test_cloudspaces_status import AUTOSCALED_POOL, facts
from tests.unit.agent.node_harness import ShiftedClock


@dataclass(frozen=True)
class ArbitraryFacts(Facts):
    value: object


def transferred(result: Result) -> Result:
    line = encode_reply(reply_of(1, Outcome(result), ""))
    assert len(line) <= MAX_REPLY_BYTES
    assert line.count(b"\n") == 1
    return decode_reply(line).outcome.result


@pytest.mark.parametrize("sent", [RUNNERS, facts(AUTOSCALED_POOL, Pool("fixed", wanted=3, ready=2), ends_wall_s=9.0), facts(cluster=None)])
def test_cloudspace_facts_survive_the_transfer_from_the_worker(sent: CloudspaceFacts) -> None:
    received = transferred(Result(Status.HEALTHY, "ready", facts=sent)).facts
    assert received is not None
    assert (received.parts, flatten(received)) == (sent.parts, flatten(sent))
    assert cloudspace_of(received, is_fresh=True) == cloudspace_of(sent, is_fresh=True)
    assert cloudspace_status(received, received) == cloudspace_status(sent, sent)


@pytest.mark.parametrize("value", [object(), "\udc80", b"\xff", {str(n): "\0" * 10_000 for n in range(100)}], ids=type)
def test_any_result_arrives_with_its_status_and_within_the_size_limit(value: object) -> None:
    received = transferred(Result(Status.DEGRADED, "\n\udc80" * 100_000, float("nan"), ArbitraryFacts(value), ("\0" * 10_000,) * 1000))
    assert (received.status, received.sentence, received.latency_s) == (Status.DEGRADED, "\n?" * (MAX_SENTENCE // 2), 0.0)


@pytest.mark.parametrize("kind", [kind for kind in known_kinds() if load_kind(kind).example])
def test_every_built_in_type_reaches_the_worker_with_its_options(kind: str) -> None:
    lines = load_kind(kind).example.replace("on: [pg1, pg2]", "on: [pg1]").splitlines()
    example = "".join(f"  {line}\n" for line in lines if not line.lstrip().startswith("requires:"))
    configuration = parse(f"{BASE}checks:\n{example}", "quorate.yaml", {})
    catalogue = catalogue_of(configuration, "pg1", pool=WorkerPool(ShiftedClock()))
    assert catalogue
    for scheduled, local in zip(catalogue, catalogue_of(configuration, "pg1"), strict=True):
        assert isinstance(scheduled.check, WorkerCheck)
        built = pickle.loads(pickle.dumps(scheduled.check.factory))()  # noqa: S301
        expected = local.check
        assert (type(built), built.level, built.options) == (type(expected), expected.level, expected.options)


async def test_an_exception_that_a_built_in_check_catches_keeps_its_traceback() -> None:
    class Buggy(TargetCheck[CheckOptions]):
        kind = "buggy"

        async def _probe_target(self, progress: Progress) -> Result:
            raise KeyError(progress.step)

    outcome = await Prober(Buggy(Level.LIVENESS, CheckOptions(), "db")).run(20)
    assert (outcome.result.status, outcome.result.sentence) == (Status.UNKNOWN, "the check of db failed with an internal error (KeyError)")
    assert outcome.bug is not None
    assert outcome.bug.traceback.endswith("in _probe_target\n    raise KeyError(progress.step)\nKeyError: 'start'\n")


def test_messages_of_past_runs_are_not_kept_in_memory() -> None:
    line = encode_reply(reply_of(1, Outcome(Result(Status.HEALTHY, "responded in 12.3 ms")), ""))
    sentence = decode_reply(line).sentence
    assert sentence == "responded in 12.3 ms"
    assert decode_reply(line).sentence is not sentence
