"""Proves that other addresses or credentials lead to the store that is in use, before a reload switches to them.

Equal identities would not prove it, because a store that was restored from a snapshot has the identity of the original.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping

from agent.coordination.coordinator import Coordinator
from agent.coordination.deletion import delete_keys
from agent.decision.transaction import Operation, Verb
from agent.toolkit.errors import CoordinationError

KEY_PREFIX = "_reloads/"
TIMEOUT_S = 5.0
RESTART_ADVICE = "restart all agents together, because agents that use different clusters would elect two leaders"


async def require_same_store(current: Coordinator, candidates: Mapping[str, Coordinator], node: str, nonce: str) -> None:
    """Write `nonce` to the current store, and read it at each candidate's URL. Raise CoordinationError if that proves nothing.

    A URL that does not respond is accepted if another one does, because its server may not have been started yet.
    """
    key = f"{KEY_PREFIX}{node}"
    write = (Operation(Verb.SET, key, value=nonce.encode()),)
    try:
        await current.transact(write, TIMEOUT_S)
    except CoordinationError as error:
        advice = f"Reload again when they respond. If they are gone for good, {RESTART_ADVICE}"
        raise CoordinationError(f"the servers that are in use cannot be compared with the new ones: {error}. {advice}") from None

    async def is_same(candidate: Coordinator) -> bool | CoordinationError:
        try:
            entry = (await candidate.read(key, TIMEOUT_S)).entries.get(key)
            if entry is None or entry.value != nonce.encode():
                return False
            await candidate.transact(write, TIMEOUT_S)  # the new credentials may allow only reading
        except CoordinationError as error:
            return error
        return True

    answers = dict(zip(candidates, await asyncio.gather(*map(is_same, candidates.values())), strict=True))
    with contextlib.suppress(CoordinationError):  # the next comparison overwrites it
        await delete_keys(current, key)
    if others := [url for url, answer in answers.items() if answer is False]:
        raise CoordinationError(f"{', '.join(others)} does not lead to the cluster that is in use. If that is intended, {RESTART_ADVICE}")
    if True not in answers.values():
        raise CoordinationError(f"none of the new URLs is usable: {next(iter(answers.values()))}. Correct that, and reload again")
