"""`mode: exec` with real commands and a real kernel: the host's part and the assignment together, in the order of the agent's rules."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate
from actions.endpoint import EndpointState
from actions.vip import address as vip_address
from actions.vip import exec as vip_exec
from actions.vip import external
from agent.routing.vip_builder import build_vips
from agent.toolkit.system import capabilities
from agent.watchdog.address import remove_address
from tests.guards import GUARD
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.unit.actions.clouds.entries import PG1, REFUSING_GUARD, endpoint_of, group_with
from tests.unit.actions.netns import ip, veth_pair
from tests.unit.agent.watchdog.conftest import close_netlink_socket

pytestmark = pytest.mark.smoke

ADDRESS = "203.0.113.10/24"
IN_A_CLOUD = {"up": "touch here", "check": "test -e here"}
ON_THE_HOST = {
    "up": 'ip addr add "$QUORATE_ADDRESS" dev "$QUORATE_INTERFACE"',
    "down": 'ip addr del "$QUORATE_ADDRESS" dev "$QUORATE_INTERFACE"',
    "check": "ip -o addr show | grep -q 203.0.113.10/",
}
MANAGED = [("lo", 32, True)]
FOREIGN = [("near", 24, False)]


@pytest.fixture(autouse=True)
def network(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(external, "WAIT_S", WAIT_LIMIT_S)
    monkeypatch.setattr(vip_exec, "WAIT_FOR_UP_S", 0.0)
    with veth_pair():
        yield


class Member:
    """pg1 with one entry. Each command runs in `directory`, and records its name there."""

    def __init__(self, directory: Path, scripts: dict[str, str], **options: object) -> None:
        self._calls = directory / "calls"
        self._calls.touch()
        commands = {key: ("/bin/sh", "-c", f"cd {directory}; echo {key} >> calls; {script}") for key, script in scripts.items()}
        vip = {"mode": "exec", "address": ADDRESS, "interface": "near", "timeout": WAIT_LIMIT_S, **commands, **options}
        self.drivers = build_vips("main", group_with(vip), "pg1")
        self.endpoint = endpoint_of(vip)

    async def lead(self) -> EndpointState:
        for driver in self.drivers:
            await driver.assign(GUARD, lambda: 600.0)
        if not (await self.endpoint.read_state(PG1)).is_current:
            await self.endpoint.update(PG1, GUARD)
        for driver in self.drivers:
            assert await driver.renew(lambda: 600.0)
        return await self.endpoint.read_state(PG1)

    async def step_down(self) -> None:
        for driver in self.drivers:
            await driver.remove()
            assert not await driver.is_present()

    def calls(self) -> list[str]:
        """Return the commands that have run since the last call."""
        calls = self._calls.read_text().split()
        self._calls.write_text("")
        return calls


def local_addresses(address: str = "203.0.113.10") -> list[tuple[str, int, bool]]:
    """Return the interface and prefix length of each, and whether it expires."""
    links = json.loads(ip("-json", "addr", "show"))
    return [
        (link["ifname"], entry["prefixlen"], entry["valid_life_time"] <= 600)
        for link in links
        for entry in link["addr_info"]
        if entry["local"] == address
    ]


@pytest.mark.parametrize("down", [{}, {"down": "rm here"}], ids=["without down", "with down"])
async def test_leader_has_an_address_that_expires_and_a_standby_runs_nothing(tmp_path: Path, down: dict[str, str]) -> None:
    member = Member(tmp_path, IN_A_CLOUD | down)
    assert not await member.drivers[0].is_present()
    assert member.calls() == []
    assert (await member.lead()).is_current
    assert await member.drivers[0].is_present()
    assert (local_addresses(), member.calls()) == (MANAGED, ["check", "up", "check"])
    await member.step_down()
    assert (local_addresses(), member.calls()) == ([], ["check", "down"] if down else [])


async def test_commands_that_add_the_address_themselves_keep_it(tmp_path: Path) -> None:
    member = Member(tmp_path, ON_THE_HOST)
    for _ in range(2):
        assert (await member.lead()).is_current
        assert (local_addresses(), member.calls()) == (FOREIGN, ["check", "up", "check"])
        await member.step_down()
        assert (local_addresses(), member.calls()) == ([], ["check", "down"])
    ip("addr", "add", ADDRESS, "dev", "near")
    await eventually_async(member.drivers[0].is_present, what="a standby notices an address that was added manually")


async def test_address_that_every_member_has_is_left_alone_and_restored_after_a_fence(tmp_path: Path) -> None:
    ip("addr", "add", ADDRESS, "dev", "near")
    member = Member(tmp_path, IN_A_CLOUD | {"down": "true"})
    (driver,) = member.drivers
    assert not await driver.is_present()
    await asyncio.gather(*(task for task in asyncio.all_tasks() if task.get_name().startswith("check")))
    assert not await driver.is_present()
    assert member.calls() == ["check"]
    assert (await member.lead()).is_current
    await member.step_down()
    assert local_addresses() == FOREIGN
    assert remove_address(str(driver.address)) == ""
    close_netlink_socket()
    member.calls()
    assert (await Member(tmp_path, IN_A_CLOUD | {"down": "true"}).lead()).is_current
    assert (local_addresses(), member.calls()) == (MANAGED, ["check", "check"])


async def test_expired_address_is_restored_while_the_provider_is_down(tmp_path: Path) -> None:
    member = Member(tmp_path, IN_A_CLOUD | {"down": "true"})
    await member.lead()
    ip("addr", "del", "203.0.113.10/32", "dev", "lo")
    member.calls()
    assert await member.drivers[0].renew(lambda: 600.0)
    assert (local_addresses(), member.calls()) == (MANAGED, [])


@pytest.mark.parametrize("reason", ["option", "option without down", "no capability", "a router has it"])
async def test_address_need_not_be_on_the_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reason: str) -> None:
    async def router_answers(*_: object) -> bytes:
        return bytes.fromhex("020000000002")

    if reason == "no capability":
        monkeypatch.setattr(capabilities, "is_effective", lambda _: False)
    if reason == "a router has it":
        ip("addr", "add", "203.0.113.1/24", "dev", "far")
        monkeypatch.setattr(vip_address, "probe_for_conflict", router_answers)
    down = {} if reason == "option without down" else {"down": "rm here"}
    member = Member(tmp_path, IN_A_CLOUD | down, local_address=not reason.startswith("option"))
    state = await member.lead()
    assert (state.is_current, bool(state.warning), local_addresses()) == (True, not reason.startswith("option"), [])
    await member.step_down()
    assert (tmp_path / "here").exists() == (not down)


async def test_down_does_not_run_once_another_host_has_the_address(tmp_path: Path) -> None:
    member = Member(tmp_path, IN_A_CLOUD | {"down": "true"})
    await member.lead()
    (tmp_path / "here").unlink()
    await member.step_down()
    assert "down" not in member.calls()


async def test_failing_down_is_reported_until_it_succeeds(tmp_path: Path) -> None:
    member = Member(tmp_path, IN_A_CLOUD | {"down": "test -e repaired"})
    await member.lead()
    with pytest.raises(ActionError, match="down /bin/sh exited with code 1"):
        await member.step_down()
    assert (local_addresses(), await member.drivers[0].is_present()) == ([], True)
    (tmp_path / "repaired").touch()
    await member.step_down()


async def test_commands_get_their_environment_and_their_time(tmp_path: Path) -> None:
    await Member(tmp_path, IN_A_CLOUD | {"up": "env | grep QUORATE_ | sort > here"}).lead()
    assert Member(tmp_path, IN_A_CLOUD, timeout=60.0).endpoint.timeout_s > 60
    variables = [f"QUORATE_ADDRESS={ADDRESS}", "QUORATE_GROUP=main", "QUORATE_INTERFACE=near", "QUORATE_NODE=pg1"]
    assert (tmp_path / "here").read_text().splitlines() == variables


async def test_each_failure_is_named_and_up_needs_the_lease(tmp_path: Path) -> None:
    with pytest.raises(ActionError, match=r"^up /bin/sh exited with code 4: no right$"):
        await Member(tmp_path, IN_A_CLOUD | {"up": "echo no right >&2; exit 4"}).lead()
    assert not (await Member(tmp_path, IN_A_CLOUD | {"up": "true"}).lead()).is_current
    with pytest.raises(ActionTooLate):
        await Member(tmp_path, IN_A_CLOUD).endpoint.update(PG1, REFUSING_GUARD)
    assert not (tmp_path / "here").exists()
    state = await Member(tmp_path, IN_A_CLOUD | {"check": "exit 3"}).lead()
    assert (state.is_current, state.sentence, (tmp_path / "here").exists()) == (False, "check /bin/sh exited with code 3", True)
