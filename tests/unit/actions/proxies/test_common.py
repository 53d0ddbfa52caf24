import asyncio
import os
from collections.abc import Awaitable
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTimeout, ActionTooLate
from actions.endpoint import EndpointState, Leader, Superseded
from actions.proxies.common import (
    MarkedFile,
    UpdateMark,
    check_epoch,
    port_of,
    read_all,
    request_deadline,
    resolve_host,
    split_socket,
    update_all,
)
from agent.toolkit.hosts import with_port
from tests.guards import GUARD

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11", 5432)


def test_ipv6_addresses_and_host_names_are_split_and_joined() -> None:
    assert split_socket("[2001:db8::1]:6432") == ("2001:db8::1", 6432)
    assert with_port("2001:db8::1", 80) == "[2001:db8::1]:80"
    assert with_port("db.example.test", 80) == "db.example.test:80"


async def test_host_is_resolved_to_its_addresses() -> None:
    assert await resolve_host("2001:DB8::1", 1.0) == {"2001:db8::1"}
    assert "127.0.0.1" in await resolve_host("localhost", 5.0)
    with pytest.raises(ActionError, match=r"a\.\.b is not a valid host name"):
        await resolve_host("a..b", 1.0)


def test_service_without_a_port_requires_one_in_the_endpoint() -> None:
    portless = Leader("files", 1, "pg1", "192.0.2.11")
    assert (port_of(LEADER, None), port_of(LEADER, 80), port_of(portless, 80)) == (5432, 80, 80)
    with pytest.raises(ActionError, match="files has no port"):
        port_of(portless, None)


# ------------------------------------------------------------------ update marks


def test_update_mark_round_trips_through_text() -> None:
    mark = UpdateMark.of(LEADER)
    assert UpdateMark.parse(mark.text) == mark
    assert [UpdateMark.parse(text) for text in ("", "7", "[]", '{"epoch": "x"}', '{"group": "a", "epoch": 1}')] == [None] * 5


def test_only_a_newer_epoch_of_the_same_group_wins() -> None:
    for mark in (None, UpdateMark("pg-main", 6, "pg2"), UpdateMark("pg-main", 7, "pg1")):
        check_epoch(LEADER, mark, "it")
    with pytest.raises(Superseded, match="pg2 in epoch 8, which is newer than epoch 7"):
        check_epoch(LEADER, UpdateMark("pg-main", 8, "pg2"), "it")
    with pytest.raises(ActionError, match=r"belongs to group other.*delete it"):
        check_epoch(LEADER, UpdateMark("other", 1, "pg2"), "it")


# ------------------------------------------------------------------ files


async def test_file_is_replaced_atomically_and_keeps_its_mode(tmp_path: Path) -> None:
    path = tmp_path / "leader.yaml"
    path.touch(mode=0o640)
    link = tmp_path / "link.yaml"
    link.symlink_to(path)
    file = MarkedFile(link, "#", 1.0)
    await file.update(LEADER, "a: 1\n", GUARD)
    text, mark = await file.read()
    assert (text.splitlines()[1:], mark) == (["a: 1"], UpdateMark.of(LEADER))
    assert path.stat().st_mode & 0o777 == 0o640
    assert link.is_symlink()
    assert sorted(entry.name for entry in tmp_path.iterdir()) == ["leader.yaml", "link.yaml"]


async def test_file_not_written_by_quorate_is_left_alone(tmp_path: Path) -> None:
    path = tmp_path / "traefik.yaml"
    path.write_text("http: {}\n")
    with pytest.raises(ActionError, match="not written by quorate"):
        await MarkedFile(path, "#", 1.0).update(LEADER, "a: 1\n", GUARD)
    assert path.read_text() == "http: {}\n"


async def test_write_error_names_the_file_and_the_cause(tmp_path: Path) -> None:
    with pytest.raises(ActionError, match=r"cannot write .*leader\.yaml: No such file or directory"):
        await MarkedFile(tmp_path / "missing" / "leader.yaml", "#", 1.0).update(LEADER, "", GUARD)


async def test_hung_disk_blocks_only_one_thread(tmp_path: Path) -> None:
    path = tmp_path / "pipe"
    os.mkfifo(path)
    file = MarkedFile(path, "#", 0.05)
    with pytest.raises(ActionTimeout, match=r"did not respond within 0\.05 s"):
        await file.read()
    with pytest.raises(ActionTimeout, match="disk is not responding"):
        await file.read()
    with path.open("w"):
        pass


# ------------------------------------------------------------------ several proxies as one endpoint


async def make_state(*, is_current: bool, sentence: str, epoch: int | None = None) -> EndpointState:
    return EndpointState(is_current, epoch, sentence)


async def fails(error: Exception) -> EndpointState:
    raise error


async def test_combined_state_is_current_only_if_every_proxy_is_current() -> None:
    both = await read_all([make_state(is_current=True, sentence="a", epoch=3), make_state(is_current=True, sentence="b", epoch=4)])
    assert both == EndpointState(is_current=True, epoch=4, sentence="a")
    assert await read_all([make_state(is_current=True, sentence="a"), make_state(is_current=False, sentence="b")]) == EndpointState(
        is_current=False, sentence="b"
    )


async def test_one_unreachable_proxy_makes_the_state_outdated_and_all_unreachable_raises() -> None:
    state = await read_all([make_state(is_current=True, sentence="a"), fails(ActionError("b is away"))])
    assert state == EndpointState(is_current=False, sentence="b is away")
    with pytest.raises(ActionError, match="a is away; b is away"):
        await read_all([fails(ActionError("a is away")), fails(ActionError("b is away"))])


@pytest.mark.parametrize("error", [ActionTooLate("over"), Superseded("newer"), ZeroDivisionError("a bug")])
async def test_fatal_error_is_not_hidden_by_other_errors_of_an_update(error: Exception) -> None:
    updated: list[str] = []

    async def update() -> None:
        await asyncio.sleep(0)
        updated.append("c")

    updates: list[Awaitable[None]] = [fails(ActionError("a is away")), fails(error), update()]  # type: ignore[list-item]
    with pytest.raises(type(error)):
        await update_all(updates)
    assert updated == ["c"]


async def test_connection_error_becomes_a_one_line_message() -> None:
    with pytest.raises(ActionError, match=r"^HAProxy is unreachable: Connection refused$"):
        async with request_deadline("HAProxy", 1.0):
            raise ConnectionRefusedError(111, "Connection refused")
