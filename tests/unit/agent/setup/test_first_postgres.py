"""Tests when a group counts as new. tests/lab/installation/test_containers.py creates a real one."""

import pytest

from agent.coordination.values import ConsentValue, encode
from agent.decision.lease import Position, bootstrap_key, lease_key
from agent.decision.transaction import Entry
from agent.setup.first_postgres import reason_group_is_not_new
from agent.toolkit.errors import CoordinationError

EMPTY = encode(ConsentValue("life", None, None))
WITH_DATA = encode(ConsentValue("life", Position(1, 1), "7001"))


def reason_not_new(lease: bytes | None = None, **confirmations: bytes) -> str:
    values = {bootstrap_key("main", name): confirmation for name, confirmation in confirmations.items()} | (
        {} if lease is None else {lease_key("main"): lease}
    )
    return reason_group_is_not_new({key: Entry(value, 1, None) for key, value in values.items()}, "main", ("b", "c"))


def test_group_is_new_only_if_no_member_has_data_and_no_lease_exists() -> None:
    assert reason_not_new(b=EMPTY, c=EMPTY) == ""
    assert reason_not_new(c=WITH_DATA) == "c has data"
    assert reason_not_new(lease=b"of a later version", b=EMPTY, c=EMPTY) == "main is already bootstrapped"


@pytest.mark.parametrize("confirmations", [{}, {"c": b"garbage"}])
def test_missing_or_unreadable_confirmation_is_an_error(confirmations: dict[str, bytes]) -> None:
    with pytest.raises(CoordinationError, match=r"data on c$"):
        reason_not_new(b=EMPTY, **confirmations)
