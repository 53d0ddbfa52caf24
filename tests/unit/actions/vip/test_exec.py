from __future__ import annotations

import asyncio
from ipaddress import ip_interface
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.vip import exec as vip_exec
from actions.vip import external as vip_moved
from actions.vip.address import Vip
from actions.vip.exec import ExecVip
from actions.vip.options import ExecVipOptions
from tests.guards import GUARD
from tests.polling import eventually_async

SH = "/bin/sh"


@pytest.fixture(autouse=True)
def long_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Raise the waiting times, so that commands finish even on a busy machine."""
    monkeypatch.setattr(vip_moved, "WAIT_S", 20.0)
    monkeypatch.setattr(vip_exec, "CHECK_WAIT_S", 20.0)


def exec_vip(directory: Path, up: str = "touch here", down: str = "rm -f here", check: str = "test -e here") -> ExecVip:
    """Return a VIP that is present while the directory contains the file `here`. Its commands explicitly invoke a shell."""
    commands = {name: (SH, "-c", f"cd {directory}; {script}") for name, script in (("up", up), ("down", down), ("check", check))}
    options = ExecVipOptions.model_validate({"mode": "exec", "address": "192.0.2.100/24", "timeout": 20.0, **commands})
    return ExecVip(Vip(ip_interface("192.0.2.100/24"), "eth0"), options, "pg-main", "pg1")


async def test_commands_get_the_vip_details_in_their_environment(tmp_path: Path) -> None:
    driver = exec_vip(tmp_path, up="env | grep QUORATE_ | sort > here")
    await driver.assign(GUARD, lambda: 5.0)
    assert (tmp_path / "here").read_text().splitlines() == [
        "QUORATE_ADDRESS=192.0.2.100/24",
        "QUORATE_GROUP=pg-main",
        "QUORATE_INTERFACE=eth0",
        "QUORATE_NODE=pg1",
    ]


@pytest.mark.parametrize(
    ("scripts", "sentence"),
    [
        ({"up": "echo no right >&2; exit 4"}, "^vip 192.0.2.100: up /bin/sh exited with code 4: no right$"),
        ({"up": "true"}, "^vip 192.0.2.100: up /bin/sh succeeded, but check /bin/sh .* not assigned here$"),
        ({"check": "exit 3"}, "^vip 192.0.2.100: check /bin/sh exited with code 3$"),
    ],
)
async def test_each_command_failure_has_a_one_line_message(tmp_path: Path, scripts: dict[str, str], sentence: str) -> None:
    with pytest.raises(ActionError, match=sentence):
        await exec_vip(tmp_path, **scripts).assign(GUARD, lambda: 5.0)


async def test_slow_check_yields_its_previous_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    driver = exec_vip(tmp_path, check="test ! -p hold || read x < hold; test -e here")
    assert not await driver.is_present()
    monkeypatch.setattr(vip_exec, "CHECK_WAIT_S", 0.01)
    (tmp_path / "here").touch()
    fifo_maker = exec_vip(tmp_path, up=f"mkfifo {tmp_path}/hold")
    await fifo_maker._run("up", fifo_maker._options.up)
    assert not await driver.is_present()
    await asyncio.to_thread((tmp_path / "hold").write_text, "go on\n")  # waits until the check reads it
    await eventually_async(driver.is_present)
