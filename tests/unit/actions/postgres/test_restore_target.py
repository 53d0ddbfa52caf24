"""Parsing of the restore targets that operators write."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from actions.postgres.files import setting_line
from actions.postgres.restore_target import Target, parse_target


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2027-01-05 14:29:00 CET", Target(1799155740.0)),
        ("20270103-010002F", Target(backup="20270103-010002F")),
        (" backup:20270103-010002F_20270104-143122D\n", Target(backup="20270103-010002F_20270104-143122D")),
        ("name:it's 14:29", Target(restore_point="it's 14:29")),
        ("16/b374D848", Target(lsn=0x16_B374_D848, is_inclusive=False)),
        ("lsn:0/0", Target(lsn=0, is_inclusive=False)),
        ("xid:0741", Target(xid=741)),
        ("before-xid:4294968037", Target(xid=4294968037, is_inclusive=False)),
    ],
)
def test_each_target_syntax_is_parsed(text: str, expected: Target) -> None:
    assert parse_target(text) == expected


@pytest.mark.parametrize(
    "text", ["", "741", "latest", "before-migration", "name:", "name:a\nb", f"name:{'é' * 32}", "xid:2", "xid:-5", "lsn:16", "backup:--set"]
)
def test_invalid_target_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="expected"):
        parse_target(text)


@given(st.sampled_from(["", "name:", "xid:", "lsn:", "backup:", "2027-01-05 "]), st.text(max_size=70))
def test_parsed_target_is_never_treated_as_restore_to_latest(prefix: str, rest: str) -> None:
    with contextlib.suppress(ValueError):
        target = parse_target(prefix + rest)
        assert not target.is_latest
        assert [len(setting_line(*setting).split("\n")) for setting in target.settings.items()] in ([1], [1, 1])
