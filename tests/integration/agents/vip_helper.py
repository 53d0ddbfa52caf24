"""Helper process of the VIP tests: reads one command per line on standard input, applies it to a VIP and prints one line."""

import asyncio
import sys
from ipaddress import ip_interface
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))

from actions.base import ActionError, ActionTooLate, Lifetime
from actions.vip import netlink
from actions.vip.address import NetlinkVip, Vip
from tests.guards import GUARD
from tests.polling import WAIT_LIMIT_S


def parse_lifetime(argument: str) -> Lifetime:
    if argument == "forever":
        return lambda: None
    if argument == "late":
        return expiring_lifetime()
    return lambda: float(argument)


def expiring_lifetime() -> Lifetime:
    """Return a lifetime callback that reports one second left on its first call, and raises ActionTooLate on later calls."""
    remaining = iter([1.0])

    def lifetime() -> float:
        seconds = next(remaining, None)
        if seconds is None:
            raise ActionTooLate("the lease ran out")
        return seconds

    return lifetime


async def run_command(vip: Vip, command: str) -> str:
    verb, _, argument = command.partition(" ")
    try:
        if verb == "probe":
            return await NetlinkVip(vip).probe_conflict() or "nobody"
        if verb == "renew":
            return "renewed" if await NetlinkVip(vip).renew(parse_lifetime(argument)) else "gone"
        if verb == "raise":
            if mac := await NetlinkVip(vip).probe_conflict():
                return f"{vip.text} answers elsewhere, from {mac}: it is not raised while that is so"
            await NetlinkVip(vip).assign(GUARD, parse_lifetime(argument))
        elif verb == "drop":
            await NetlinkVip(vip).remove()
        elif verb == "announce":
            await NetlinkVip(vip).announce()
    except ActionError as error:
        return str(error)
    return "done"


async def main() -> None:
    vip = Vip(ip_interface(sys.argv[1]))
    loop = asyncio.get_running_loop()
    while command := await loop.run_in_executor(None, sys.stdin.readline):
        answer = await run_command(vip, command.strip())
        sys.stdout.write(answer + "\n")
        sys.stdout.flush()


netlink.TIMEOUT_S = WAIT_LIMIT_S  # an agent retries; this process tries only once, even on a busy machine
asyncio.run(main())
