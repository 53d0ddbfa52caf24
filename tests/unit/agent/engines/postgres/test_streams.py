from dataclasses import replace

import pytest

from agent.engines.postgres.streams import Streams
from checks.postgres.facts import ReplicaFacts

STREAMS = Streams(("pg1", "pg2", "pg3"))
REPLICA = ReplicaFacts("quorate/pg2", "streaming", "async", 9, 7, 5, 4, 0.1, 100, "12:00", "192.0.2.13")


def test_stream_names_map_to_members_and_unknown_names_are_marked() -> None:
    names = ["quorate/PG2", "pg2", "quorate/pg3", "pg3", "walreceiver"]
    assert [STREAMS.member_of(name) for name in names] == ["pg2", "?pg2", "pg3", "?pg3", "?walreceiver"]


def test_two_replicas_with_the_same_member_name_are_reported() -> None:
    first, other_address, same_address = (replace(REPLICA, address=f"192.0.2.{last_octet}") for last_octet in (12, 13, 12))
    assert STREAMS.unexpected_replicas((first, same_address)) == ()
    assert STREAMS.unexpected_replicas((first, other_address)) == ("pg2 from 192.0.2.12 and 192.0.2.13",)
    assert STREAMS.unexpected_replicas((replace(first, application_name="dr", address=None),)) == ("dr from this host",)


def test_base_backup_of_a_member_is_not_an_unexpected_replica() -> None:
    own, foreign = (replace(REPLICA, application_name=name) for name in ("quorate of pg2", "quorate of other"))
    assert STREAMS.unexpected_replicas((own, foreign)) == ("quorate of other from 192.0.2.13",)


def test_unknown_member_or_invalid_stream_name_never_reaches_synchronous_standby_names() -> None:
    """Postgres treats `*` as any standby, even in quotes."""
    streams = Streams(("pg1", "pg2"))
    assert [streams.name_of(member) for member in ("pg2", "*", "a'\n")] == ["quorate/pg2", "quorate/no standby", "quorate/no standby"]
    assert streams.name_of("removed") == "quorate/removed"


@pytest.mark.parametrize(
    ("origins", "impersonated"),
    [
        ([("192.0.2.12", "quorate_pg2")], ()),
        ([("192.0.2.12", None), ("192.0.2.12", None)], ()),
        ([("192.0.2.12", "app")], ("pg2",)),
        ([("192.0.2.12", "quorate_pg2"), ("192.0.2.12", None)], ("pg2",)),
        ([("192.0.2.12", None), ("192.0.2.99", None)], ("pg2",)),
    ],
    ids=["its slot", "reconnected without a slot", "subscriber", "second client", "second host"],
)
def test_only_the_member_may_confirm_wal_under_its_name(origins, impersonated) -> None:
    replicas = [ReplicaFacts("Quorate/PG2", "streaming", "sync", 9, 9, 9, 0, 0.0, 1, None, address, slot) for address, slot in origins]
    assert STREAMS.impersonated(replicas) == impersonated
