from pathlib import Path

import pytest

from actions.base import ActionError
from actions.postgres.offline import ControlState, OfflineFacts, parse_controldata, read_offline, record_end
from tests.unit.actions.examples import instance

PAGE = 8192
SEGMENT = 1 << 24

CONTROLDATA = """\
pg_control version number:            1300
Database system identifier:           7710594993971055926
Database cluster state:               {state}
Latest checkpoint location:           0/3000028
Latest checkpoint's REDO location:    0/3000020
Latest checkpoint's TimeLineID:       2
Minimum recovery ending location:     {recovered}
Min recovery ending loc's timeline:   {timeline}
WAL block size:                       8192
Bytes per WAL segment:                16777216
"""


def write_record_length(directory: Path, lsn: int, length: int) -> None:
    (directory / "pg_wal").mkdir(exist_ok=True)
    with (directory / "pg_wal" / f"00000002{lsn // SEGMENT >> 8:08X}{lsn // SEGMENT & 0xFF:08X}").open("wb") as file:
        file.seek(lsn % SEGMENT)
        file.write(length.to_bytes(4, "little"))


def test_position_of_a_cleanly_stopped_primary_is_the_end_of_its_shutdown_record(tmp_path: Path) -> None:
    write_record_length(tmp_path, 0x3000028, 114)
    facts = parse_controldata(CONTROLDATA.format(state="shut down", recovered="0/0", timeline=0), tmp_path)
    assert facts == OfflineFacts(ControlState.SHUT_DOWN, "7710594993971055926", 2, 0x3000028, 0x30000A0, 2, 0x3000020)
    assert facts.clean
    assert facts.initialised


def test_position_of_a_stopped_standby_is_at_least_its_minimum_recovery_point(tmp_path: Path) -> None:
    facts = parse_controldata(CONTROLDATA.format(state="shut down in recovery", recovered="0/4000000", timeline=3), tmp_path)
    assert (facts.timeline, facts.at_least_lsn, facts.clean) == (3, 0x4000000, True)


def test_position_of_a_crashed_primary_is_at_least_its_last_checkpoint(tmp_path: Path) -> None:
    facts = parse_controldata(CONTROLDATA.format(state="in production", recovered="0/0", timeline=0), tmp_path)
    assert (facts.at_least_lsn, facts.clean) == (0x3000028, False)


@pytest.mark.parametrize(
    "text", ["", CONTROLDATA.format(state="on holiday", recovered="0/0", timeline=0), "Database cluster state: shut down\n"]
)
def test_unparsable_controldata_is_reported(tmp_path: Path, text: str) -> None:
    with pytest.raises(ActionError, match="cannot parse"):
        parse_controldata(text, tmp_path)


def test_missing_shutdown_record_is_reported(tmp_path: Path) -> None:
    with pytest.raises(ActionError, match=r"cannot read .*000000020000000000000003"):
        parse_controldata(CONTROLDATA.format(state="shut down", recovered="0/0", timeline=0), tmp_path)


@pytest.mark.parametrize(
    ("lsn", "length", "end"),
    [
        (0x3000028, 114, 0x30000A0),  # rounded up to 8
        (0x3002000 - 16, 114, 0x3002000 + 24 + 98 + 6),  # crosses a page boundary, which adds a 24-byte header
        (0x3000000 + SEGMENT - 40, 114, 0x3000000 + SEGMENT + 40 + 74 + 6),  # crosses a segment boundary, which adds a 40-byte header
        (0x3002000 - 120, 114, 0x3002000),  # ends exactly at the end of its page
        (0x3002000 - 16, PAGE + 100, 0x3004000 + 24 + (PAGE + 100 - 16 - (PAGE - 24)) + 4),  # crosses two page boundaries
    ],
)
def test_record_end_accounts_for_alignment_and_page_headers(tmp_path: Path, lsn: int, length: int, end: int) -> None:
    write_record_length(tmp_path, lsn, length)
    assert record_end(tmp_path, 2, lsn, SEGMENT, PAGE) == end


def test_record_with_an_impossible_length_is_rejected(tmp_path: Path) -> None:
    write_record_length(tmp_path, 0x3000028, 0)
    with pytest.raises(ActionError, match="impossible length"):
        record_end(tmp_path, 2, 0x3000028, SEGMENT, PAGE)


async def test_empty_directory_is_not_an_initialised_cluster(tmp_path: Path) -> None:
    assert not (await read_offline(instance(data_dir=tmp_path))).initialised
