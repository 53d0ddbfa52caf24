"""Tests when a group counts as new. tests/lab/test_containers.py creates a real one."""

import pytest

from agent.coordination.values import ConsentValue, encode
from agent.decision.lease import Position, bootstrap_key, lease_key
from agent.decision.transaction import Entry
from agent.setup.first_postgres import reason_group_is_not_new
from agent.toolkit.errors import CoordinationError

EMPTY = encode(ConsentValue("life", None, None))
WITH_DATA = encode(ConsentValue("life", Position(1, 1), "7001"))


def asked(lease: bytes | None = None, **words: bytes) -> str:
    values = {bootstrap_key("main", name): word for name, word in words.items()} | ({} if lease is None else {lease_key("main"): lease})
    return reason_group_is_not_new({key: Entry(value, 1, None) for key, value in values.items()}, "main", ("b", "c"))


def test_it_is_new_only_when_nobody_has_data_and_nobody_led() -> None:
    assert asked(b=EMPTY, c=EMPTY) == ""
    assert asked(c=WITH_DATA) == "c has data"
    assert asked(lease=b"of a later version", b=EMPTY, c=EMPTY) == "main is already bootstrapped"


@pytest.mark.parametrize("words", [{}, {"c": b"garbage"}])
def test_silence_is_no_answer(words: dict[str, bytes]) -> None:
    with pytest.raises(CoordinationError, match=r"data on c$"):
        asked(b=EMPTY, **words)
