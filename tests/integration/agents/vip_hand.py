"""Helper process of the VIP tests: reads one command per line on standard input, applies it to a VIP and prints one line."""

from __future__ import annotations

import asyncio
import sys
from ipaddress import ip_interface
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))

from actions.base import ActionError, ActionTooLate, Lifetime
from actions.vip import netlink
from actions.vip.address import NetlinkVip, Vip
from tests.guards import GUARD
from tests.polling import PATIENCE_S


def lifetime_of(word: str) -> Lifetime:
    if word == "forever":
        return lambda: None
    if word == "late":
        return runs_out()
    return lambda: float(word)


def runs_out() -> Lifetime:
    """Return a lifetime that is valid before the address is assigned and has expired afterwards."""
    left = iter([1.0])

    def lifetime() -> float:
        seconds = next(left, None)
        if seconds is None:
            raise ActionTooLate("the lease ran out")
        return seconds

    return lifetime


async def obey(vip: Vip, order: str) -> str:
    verb, _, word = order.partition(" ")
    try:
        if verb == "probe":
            return await NetlinkVip(vip).probe_conflict() or "nobody"
        if verb == "renew":
            return "renewed" if await NetlinkVip(vip).renew(lifetime_of(word)) else "gone"
        if verb == "raise":
            if mac := await NetlinkVip(vip).probe_conflict():
                return f"{vip.text} answers elsewhere, from {mac}: it is not raised while that is so"
            await NetlinkVip(vip).assign(GUARD, lifetime_of(word))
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
    while order := await loop.run_in_executor(None, sys.stdin.readline):
        answer = await obey(vip, order.strip())
        sys.stdout.write(answer + "\n")
        sys.stdout.flush()


netlink.TIMEOUT_S = PATIENCE_S  # an agent retries; this process tries only once, even on a busy machine
asyncio.run(main())
