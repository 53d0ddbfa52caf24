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
from tests.unit.actions.netns import ip, veth_pair

pytestmark = pytest.mark.smoke

ADDRESS = "192.0.2.100/24"


@pytest.fixture(autouse=True)
def network(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A private network without keepalived. tests/contract/test_vip.py tests a real one."""
    monkeypatch.setattr(vip_moved, "WAIT_S", 10.0)
    with veth_pair():
        yield


def keepalived_vip(file: Path) -> KeepalivedVip:
    options = {"mode": "keepalived", "address": ADDRESS, "track_file": file, "leader": 100, "others": 0, "patience": 0.1}
    return KeepalivedVip(Vip(ip_interface(ADDRESS)), KeepalivedVipOptions.model_validate(options))


async def test_mismatch_between_track_file_and_address_is_an_error(tmp_path: Path) -> None:
    file = tmp_path / "leads"
    driver = keepalived_vip(file)
    with pytest.raises(ActionError, match=r"^192\.0\.2\.100 is not assigned to this host, although .*/leads contains nothing$"):
        await driver.is_present()
    file.write_text("0\n")
    assert not await driver.is_present()
    ip("addr", "add", ADDRESS, "dev", "near")
    with pytest.raises(ActionError, match=r"^192\.0\.2\.100 is assigned to this host, although .*/leads contains 0$"):
        await driver.is_present()
    file.write_text("100")
    assert await driver.is_present()


async def test_error_when_keepalived_does_not_assign_the_address(tmp_path: Path) -> None:
    driver = keepalived_vip(tmp_path / "leads")
    with pytest.raises(ActionError, match=r"^keepalived did not assign 192\.0\.2\.100 within 0\.1 s, although .*/leads contains 100"):
        await driver.assign(GUARD, lambda: 5.0)
    assert (tmp_path / "leads").read_text() == "100\n"


async def test_address_left_by_a_dead_keepalived_is_removed(tmp_path: Path) -> None:
    ip("addr", "add", ADDRESS, "dev", "near")
    driver = keepalived_vip(tmp_path / "leads")
    with pytest.raises(ActionError, match=r"the agent removed it"):
        await driver.remove()
    assert "192.0.2.100" not in ip("addr", "show")
    await driver.remove()
    assert not await driver.is_present()
