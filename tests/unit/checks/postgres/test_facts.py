import pytest

from checks.network import ProbeFailed, Reason
from checks.postgres.facts import _FACTS_TYPE, _parse, without_password


def test_only_the_password_is_removed_from_a_conninfo() -> None:
    redacted = without_password("host=192.0.2.1 password=hunter2 user=replicator")
    assert sorted(redacted.split()) == ["host=192.0.2.1", "user=replicator"]


def test_unparsable_conninfo_is_dropped_entirely() -> None:
    assert without_password("password='hunter2") == ""


@pytest.mark.parametrize("reply", ["", "{}", '{"in_recovery": "perhaps"}', "null"])
def test_invalid_facts_are_an_invalid_response(reply: str) -> None:
    with pytest.raises(ProbeFailed) as caught:
        _parse(_FACTS_TYPE, reply, "x")
    assert caught.value.failure.reason is Reason.GARBAGE
