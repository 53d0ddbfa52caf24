import pytest

from agent.coordination.transaction_limits import MAX_VALUES_BYTES, has_writes, validate_transaction
from agent.decision.transaction import Operation, Transaction, Verb
from agent.toolkit.errors import CoordinationRefused

SET = Operation(Verb.SET, "pg/key", value=b"1")
UNLOCK = Operation(Verb.UNLOCK, "pg/key", session="s")


@pytest.mark.parametrize(
    "transaction",
    [
        (SET,) * 64,
        (Operation(Verb.SET, "k" * 512, value=b""),),
        (Operation(Verb.SET, "pg/key", value=bytes(MAX_VALUES_BYTES)),),
        (Operation(Verb.UNLOCK, "pg/key", session="s", value=b""),),
        (UNLOCK, Operation(Verb.LOCK, "pg/key", session="t", value=b"2")),
        (UNLOCK, Operation(Verb.CHECK_NOT_EXISTS, "pg/else"), SET),
        (Operation(Verb.CAS, "pg/key", index=0, value=b""), Operation(Verb.DELETE_CAS, "pg/else", index=0)),
    ],
)
def test_valid_transaction_is_accepted(transaction: Transaction) -> None:
    validate_transaction(transaction)


@pytest.mark.parametrize(
    ("transaction", "message"),
    [
        ((), "1 to 64 operations, not 0"),
        ((SET,) * 65, "1 to 64 operations, not 65"),
        ((Operation(Verb.SET, "", value=b"1"),), r"operation 0 \(set\): a key must have 1 to 512 printable characters"),
        ((Operation(Verb.SET, "k" * 513, value=b"1"),), "a key must have"),
        ((Operation(Verb.SET, "a\nb", value=b"1"),), "a key must have"),
        ((SET, Operation(Verb.CAS, "pg/key", value=b"1")), r"operation 1 \(cas\) is missing its index"),
        ((Operation(Verb.LOCK, "pg/key", value=b"1"),), "missing its session"),
        ((Operation(Verb.SET, "pg/key"),), "missing its value"),
        ((UNLOCK,), "no later operation"),
        ((SET, UNLOCK), "no later operation"),
        ((UNLOCK, Operation(Verb.SET, "pg/else", value=b"1")), "no later operation"),
        ((UNLOCK, Operation(Verb.CHECK_INDEX, "pg/key", index=1)), "no later operation"),
        ((SET, Operation(Verb.SET, "pg/b", value=bytes(MAX_VALUES_BYTES))), "larger than 256.0 KiB"),
    ],
)
def test_invalid_transaction_is_refused_with_the_reason(transaction: Transaction, message: str) -> None:
    with pytest.raises(CoordinationRefused, match=message):
        validate_transaction(transaction)


def test_transaction_with_only_checks_has_no_writes() -> None:
    checks = (
        Operation(Verb.CHECK_INDEX, "k", index=1),
        Operation(Verb.CHECK_NOT_EXISTS, "l"),
        Operation(Verb.CHECK_SESSION, "k", session="s"),
    )
    assert not has_writes(checks)
    assert has_writes((*checks, Operation(Verb.DELETE_CAS, "k", index=1)))
    assert has_writes((SET,))
