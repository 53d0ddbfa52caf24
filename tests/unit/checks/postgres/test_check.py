from dataclasses import replace
from pathlib import Path

import pytest
from pydantic import ValidationError

from checks.base import Level
from checks.postgres.check import PostgresCheck, PostgresOptions, Role
from checks.postgres.facts import ReceiverFacts, ReplicaFacts
from checks.postgres.statistics import ActivityFacts, DeepFacts
from tests.unit.checks.postgres.test_maintenance import HEALTHY_MAINTENANCE

MIB = 1 << 20
IDLE = ActivityFacts(longest_query_s=0.0, connections=1, max_connections=100, receiver_timeout_s=60.0)
RECEIVER = ReceiverFacts("streaming", "192.0.2.1", 5432, 1, 100 * MIB, 100 * MIB, 1.0)
REPLICA = ReplicaFacts("pg2", "streaming", "async", 100 * MIB, 100 * MIB, 100 * MIB, 0, 0.1, 100, "12:00")


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"dsn": f"host={host} port={port} user=quorate dbname=postgres", "password": "hunter2"}


def facts(
    *, in_recovery: bool, receiver: ReceiverFacts | None = None, replicas: tuple[ReplicaFacts, ...] = (), replayed: int = 100 * MIB
) -> DeepFacts:
    return DeepFacts(
        server_version=150018,
        system_identifier="1",
        in_recovery=in_recovery,
        timeline=1,
        lsn=100 * MIB,
        received_lsn=None,
        replayed_lsn=replayed if in_recovery else None,
        replay_age_s=7.0 if in_recovery else None,
        receiver=receiver,
        replicas=replicas,
        primary_conninfo="host=192.0.2.1" if in_recovery else "",
        synchronous_standby_names="",
        default_read_only=False,
        sees_all=True,
        activity=IDLE,
        maintenance=HEALTHY_MAINTENANCE,
    )


def problems(deep_facts: DeepFacts, activity: ActivityFacts = IDLE) -> str:
    check = PostgresCheck(Level.DEEP, PostgresOptions(dsn="host=192.0.2.1"))
    return "; ".join(finding.sentence for finding in check._findings(replace(deep_facts, activity=activity)))


def test_streaming_standby_without_lag_is_healthy() -> None:
    assert problems(facts(in_recovery=True, receiver=RECEIVER)) == ""


def test_standby_that_is_not_streaming_is_reported_even_without_known_lag() -> None:
    assert problems(facts(in_recovery=True)) == "not streaming from its upstream, and the last replayed commit is 7.0 s old"


def test_long_silence_from_the_upstream_is_reported() -> None:
    silent = ReceiverFacts("streaming", "192.0.2.1", 5432, 1, 100 * MIB, 100 * MIB, 46.0)
    assert "upstream for 46.0 s" in problems(facts(in_recovery=True, receiver=silent))


def test_old_last_commit_alone_does_not_count_as_lag() -> None:
    assert problems(facts(in_recovery=True, receiver=RECEIVER)) == ""


def test_excessive_lag_is_reported_by_the_standby_and_by_the_primary() -> None:
    assert "replication lag is 20.0 MiB (max_lag: 16.0 MiB)" in problems(facts(in_recovery=True, receiver=RECEIVER, replayed=80 * MIB))
    behind = ReplicaFacts("pg2", "streaming", "async", 0, 0, 0, 17 * MIB, 0.1, 100, "12:00")
    assert "standby pg2 is 17.0 MiB (max_lag: 16.0 MiB)" in problems(facts(in_recovery=False, replicas=(REPLICA, behind)))


def test_standby_that_is_still_catching_up_is_reported() -> None:
    assert "pg2 is not streaming yet" in problems(
        facts(in_recovery=False, replicas=(ReplicaFacts("pg2", "catchup", "async", 0, 0, 0, 0, 0.1, 100, "12:00"),))
    )


def test_slow_query_is_reported() -> None:
    busy = ActivityFacts(longest_query_s=5.1, connections=90, max_connections=100, receiver_timeout_s=60.0)
    assert problems(facts(in_recovery=False), busy) == "a query has been running for 5.1 s (slow_after: 5 s)"


@pytest.mark.parametrize(
    "dsn", ["host", "host=a,b", "host=a port=0", "host=a port=http", "host=a,b port=1,2", "nonsense='", "host=a port=1,2"]
)
def test_connection_string_without_exactly_one_valid_host_is_refused(dsn: str) -> None:
    with pytest.raises(ValidationError, match="expected"):
        PostgresOptions(dsn=dsn)


@pytest.mark.parametrize("dsn", ["host=a password=secret", "postgresql://me:secret@a/db"])
def test_a_password_in_the_connection_string_is_refused_and_not_repeated(dsn: str) -> None:
    with pytest.raises(ValidationError) as caught:
        PostgresOptions(dsn=dsn)
    [problem] = caught.value.errors(include_input=False)
    assert "password_file" in problem["msg"]
    assert "secret" not in problem["msg"]


def test_password_and_password_file_together_are_refused() -> None:
    with pytest.raises(ValidationError, match="not both"):
        PostgresOptions.model_validate({"dsn": "host=a", "password": "x", "password_file": Path("/x")})


def test_lag_duration_and_role_options_are_parsed() -> None:
    options = PostgresOptions.model_validate({"dsn": "host=a", "max_lag": "1MiB", "slow_after": "500ms", "role": "standby"})
    assert (options.max_lag, options.slow_after, options.role) == (MIB, 0.5, Role.STANDBY)
