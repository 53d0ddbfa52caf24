import asyncio
import socket
import threading

import pytest

from agent.toolkit.resolver import FallbackResolver, Resolver, UnresolvedName, addresses_of
from tests.polling import WAIT_LIMIT_S, eventually_async


async def test_addresses_of_normalises_addresses_and_resolves_names(monkeypatch: pytest.MonkeyPatch) -> None:
    assert await addresses_of("2001:DB8::1") == ["2001:db8::1"]
    assert set(await addresses_of("localhost")) <= {"127.0.0.1", "::1"}

    def fail(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    with pytest.raises(OSError, match=r"ns1\.example\.test cannot be resolved: Name or service not known"):
        await addresses_of("ns1.example.test")


async def test_hanging_lookup_runs_once_per_name_and_does_not_block_the_loop() -> None:
    gate = threading.Event()
    lookups = []

    def lookup(host: str) -> list[str]:
        lookups.append(host)
        gate.wait(10)
        return ["192.0.2.1"]

    resolver = Resolver(lookup)
    for _ in range(5):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await resolver.resolve("db.example.test")
    waiting = asyncio.create_task(resolver.resolve("db.example.test"))
    await asyncio.sleep(0)  # lets the task start waiting
    gate.set()
    assert await waiting == ["192.0.2.1"]
    assert lookups == ["db.example.test"]


async def test_unknown_name_gives_a_clear_error_and_is_not_cached() -> None:
    lookups: list[str] = []

    def lookup(host: str) -> list[str]:
        lookups.append(host)
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    resolver = Resolver(lookup)
    for _ in range(2):
        with pytest.raises(UnresolvedName, match=r"db\.example\.test cannot be resolved: Name or service not known"):
            await resolver.resolve("db.example.test")
    assert len(lookups) == 2


async def test_an_address_needs_no_lookup() -> None:
    def lookup(_: str) -> list[str]:
        raise AssertionError

    assert await Resolver(lookup).resolve("2001:db8::1") == ["2001:db8::1"]


async def test_last_known_address_is_used_when_a_lookup_fails_or_is_slow() -> None:
    """Regression test: when a leader's DNS name disappeared with its host, no node could probe it, so none voted against it."""
    answers: list[list[str] | None] = [None, ["192.0.2.1"], None, ["192.0.2.2"]]
    gate = threading.Event()

    def lookup(_: str) -> list[str]:
        if not answers:
            gate.wait(10)
            return ["192.0.2.3"]
        answer = answers.pop(0)
        if answer is None:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return answer

    resolver = FallbackResolver(WAIT_LIMIT_S, lookup)
    with pytest.raises(UnresolvedName, match="cannot be resolved"):
        await resolver.resolve_with_status("db.example.test")
    assert [await resolver.resolve_with_status("db.example.test") for _ in range(3)] == [
        (["192.0.2.1"], True),
        (["192.0.2.1"], False),  # it cannot be resolved
        (["192.0.2.2"], True),
    ]
    resolver.timeout_s = 0.02
    assert await resolver.resolve_with_status("db.example.test") == (["192.0.2.2"], True), "the lookup is slow, but the last one succeeded"
    gate.set()

    async def has_moved() -> bool:
        return await resolver.resolve_with_status("db.example.test") == (["192.0.2.3"], True)

    await eventually_async(has_moved)


async def test_name_stays_unresolved_during_a_slow_lookup_after_a_failure() -> None:
    """With DNS down, every lookup fails only after several seconds. Until then, the outcome of the last lookup applies."""
    gate = threading.Event()
    lookups = []

    def lookup(host: str) -> list[str]:
        lookups.append(host)
        if len(lookups) > 2:
            gate.wait(10)
        if len(lookups) > 1:
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return ["192.0.2.1"]

    resolver = FallbackResolver(WAIT_LIMIT_S, lookup)
    assert [(await resolver.resolve_with_status("db.example.test"))[1] for _ in range(2)] == [True, False]
    resolver.timeout_s = 0.02
    assert [(await resolver.resolve_with_status("db.example.test"))[1] for _ in range(2)] == [False, False]
    await eventually_async(lambda: len(lookups) >= 3)
    assert len(lookups) == 3
    gate.set()


def test_lookup_that_outlives_its_event_loop_does_not_break_the_resolver() -> None:
    gate = threading.Event()
    resolver = Resolver(lambda _: ["192.0.2.1"] if gate.wait(10) else [])

    async def resolve_with_timeout() -> None:
        async with asyncio.timeout(0.01):
            await resolver.resolve("db.example.test")

    with pytest.raises(TimeoutError):
        asyncio.run(resolve_with_timeout())
    gate.set()
    assert asyncio.run(resolver.resolve("db.example.test")) == ["192.0.2.1"]
