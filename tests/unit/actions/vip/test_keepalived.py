from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_interface
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.vip import external as vip_moved
from actions.vip.address import Vip
from actions.vip.keepalived import KeepalivedVip
from actions.vip.options import KeepalivedVipOptions
from tests.guards import GUARD
from tests.unit.actions.netns import ip, wired

ADDRESS = "192.0.2.100/24"


@pytest.fixture(autouse=True)
def network(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A private network without keepalived. tests/contract/test_follower.py tests a real one."""
    monkeypatch.setattr(vip_moved, "WAIT_S", 10.0)
    with wired():
        yield


def held(file: Path) -> KeepalivedVip:
    options = {"mode": "keepalived", "address": ADDRESS, "track_file": file, "leader": 100, "others": 0, "patience": 0.1}
    return KeepalivedVip(Vip(ip_interface(ADDRESS)), KeepalivedVipOptions.model_validate(options))


async def test_file_and_address_have_to_agree(tmp_path: Path) -> None:
    file = tmp_path / "leads"
    one = held(file)
    with pytest.raises(ActionError, match=r"^192\.0\.2\.100 is not assigned to this host, although .*/leads contains nothing$"):
        await one.is_present()
    file.write_text("0\n")
    assert not await one.is_present()
    ip("addr", "add", ADDRESS, "dev", "near")
    with pytest.raises(ActionError, match=r"^192\.0\.2\.100 is assigned to this host, although .*/leads contains 0$"):
        await one.is_present()
    file.write_text("100")
    assert await one.is_present()


async def test_a_keepalived_that_does_nothing_is_told(tmp_path: Path) -> None:
    one = held(tmp_path / "leads")
    with pytest.raises(ActionError, match=r"^keepalived did not assign 192\.0\.2\.100 within 0\.1 s, although .*/leads contains 100"):
        await one.assign(GUARD, lambda: 5.0)
    assert (tmp_path / "leads").read_text() == "100\n"


async def test_what_a_dead_one_left_is_taken_off(tmp_path: Path) -> None:
    ip("addr", "add", ADDRESS, "dev", "near")
    one = held(tmp_path / "leads")
    with pytest.raises(ActionError, match=r"the agent removed it"):
        await one.remove()
    assert "192.0.2.100" not in ip("addr", "show")
    await one.remove()
    assert not await one.is_present()
