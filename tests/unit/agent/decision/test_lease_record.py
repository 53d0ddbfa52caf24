"""Tests of the lease record's format versions, and of fencing confirmations."""

import json
from dataclasses import replace

import pytest

from agent.decision.lease import (
    Debt,
    LeaseRecord,
    LeaseState,
    Override,
    Position,
    Receipt,
    Terms,
    UnreadableRecord,
    decode_record,
    encode_record,
    is_same_boot,
)

RECORD = LeaseRecord("pg", "a", "boot-1", 3, 7, "n7", Terms(5.0, 0.5), LeaseState.HELD, ("a", "b", "c"), 2)
DEBT = Debt(6, "b", 5.6, "boot1-life1", "n39")
RECEIPT = Receipt(6, "boot1-life2", ("n39",))


@pytest.mark.parametrize("protocol", [0, 1, 4, 99, True, "2", None, 2.0])
def test_unknown_format_version_is_unreadable_even_if_released(protocol: object) -> None:
    """A newer agent may have written it. It counts as a change, and never as a free lease."""
    raw = json.loads(encode_record(replace(RECORD, state=LeaseState.VACATED))) | {"protocol": protocol}
    with pytest.raises(UnreadableRecord):
        decode_record(json.dumps(raw).encode())


@pytest.mark.parametrize("field_name", ["debts", "forced_epochs", "shared"])
def test_current_format_requires_every_field(field_name: str) -> None:
    raw = json.loads(encode_record(RECORD))
    del raw[field_name]
    with pytest.raises(UnreadableRecord):
        decode_record(json.dumps(raw).encode())


def test_fencing_confirmation_ends_the_wait_that_it_names() -> None:
    assert RECEIPT.ends_wait(DEBT), "written by a restarted agent in the same boot"
    assert replace(RECEIPT, epoch=9, nonces=("n12", "n39")).ends_wait(DEBT), "it names several writes, the newest from a later epoch"


@pytest.mark.parametrize(
    ("receipt", "debt"),
    [
        (replace(RECEIPT, nonces=("n3",)), DEBT),  # an old one, such as from before the group was bootstrapped again
        (replace(RECEIPT, nonces=()), DEBT),
        (replace(RECEIPT, epoch=5), DEBT),  # as an older read shows it
        (replace(RECEIPT, incarnation="boot2-life1"), DEBT),  # a clone with the same name, or a reboot
        (replace(RECEIPT, nonces=("",)), replace(DEBT, nonce="")),
    ],
)
def test_fencing_confirmation_does_not_end_another_wait(receipt: Receipt, debt: Debt) -> None:
    assert not receipt.ends_wait(debt)


def test_incarnations_are_compared_by_their_boot_id() -> None:
    assert is_same_boot("boot1-life1", "boot1-life2")
    assert not is_same_boot("boot1-life1", "boot2-life1")


def test_longest_wait_includes_the_prior_wait() -> None:
    assert RECORD.longest_wait_s == pytest.approx(5.611, abs=0.001)
    assert replace(RECORD, prior_wait_s=9.0).longest_wait_s == 9.0


def test_only_a_record_with_overrides_has_format_3() -> None:
    record = replace(RECORD, overrides=(Override(3, "a", 4, Position(2, 900), is_recovery=True, copy_all=True, assumed_down=("d",)),))
    assert decode_record(encode_record(record)) == record
    assert [json.loads(encode_record(variant))["protocol"] for variant in (RECORD, record)] == [2, 3]
    assert record.excluded_nodes == ("d",)
