"""The contract of every check type. A type that probes a port joins it by defining `options_at` in its unit test."""

import ast
import asyncio
import importlib
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from pydantic import ValidationError

from checks.base import AnyCheck, Level, Result, RunLog, Status
from checks.loading import known_kinds, load_kind
from checks.measuring import describe
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.misbehaving import GARBAGE, answering, blackhole, hung, refused

BUILTIN_KINDS = tuple(kind for kind in known_kinds() if load_kind(kind).__module__.startswith("checks."))


def _options_at(kind: str) -> Callable[[str, int], dict[str, object]] | None:
    """Return the function `options_at` from the check type's unit test module, or None if the type does not connect to a port."""
    module = load_kind(kind).__module__.rpartition(".")
    return getattr(importlib.import_module(f"tests.unit.{module[0]}.test_{module[2]}"), "options_at", None)


OPTIONS = {kind: options for kind in BUILTIN_KINDS if (options := _options_at(kind)) is not None}
CONNECT_ONLY_KINDS = {"tcp"}
"""Types that neither send nor expect data. For them, a hung target is one that accepts no connection."""
CASES = [(kind, level) for kind in OPTIONS for level in sorted(load_kind(kind).levels)]


def make_check(kind: str, level: Level, port: int, host: str = "127.0.0.1") -> AnyCheck:
    check_type = load_kind(kind)
    return check_type(level, check_type.options_model.model_validate(OPTIONS[kind](host, port)))


@asynccontextmanager
async def hung_target(kind: str) -> AsyncIterator[int]:
    if kind in CONNECT_ONLY_KINDS:
        with blackhole() as port:
            yield port
    else:
        async with hung() as port:
            yield port


async def probe(check: AnyCheck, timeout_s: float = WAIT_LIMIT_S) -> Result:
    try:
        return await check.probe(timeout_s, RunLog())
    finally:
        await check.close()


def assert_well_formed(result: Result) -> None:
    assert result.sentence
    assert result.sentence.isprintable()
    assert len(result.sentence) < 500
    assert result.log
    assert bool(result.causes) == (result.status is not Status.HEALTHY)
    assert result.latency_s >= 0
    assert "hunter2" not in repr(result)


def open_sockets() -> set[str]:
    """Return the open sockets of this process, identified by inode."""
    sockets = set()
    for entry in Path("/proc/self/fd").iterdir():
        try:
            name = str(entry.readlink())
        except FileNotFoundError:
            continue
        if name.startswith("socket:"):
            sockets.add(name)
    return sockets


@pytest.mark.parametrize("kind", OPTIONS)
def test_check_type_declares_its_name_levels_and_options(kind: str) -> None:
    check_type = load_kind(kind)
    assert check_type.kind == kind
    assert check_type.levels
    assert check_type.options_model.__doc__


@pytest.mark.parametrize("kind", BUILTIN_KINDS)
def test_a_type_declares_its_default_level_and_its_key_measurements(kind: str) -> None:
    check_type = load_kind(kind)
    metrics = [describe(kind, measurement).metric for measurement in check_type.measurements]
    assert check_type.default_level in check_type.levels
    assert len(set(metrics)) == len(metrics)
    assert kind in CONNECT_ONLY_KINDS or 1 <= sum(measurement.is_key for measurement in check_type.measurements) <= 3


def test_unhealthy_result_is_only_built_by_functions_that_require_a_cause() -> None:
    """Only checks.findings constructs one, and its functions require a Cause."""
    violations = [
        f"{path.name}:{node.lineno}"
        for path in (Path(__file__).parents[2] / "checks").rglob("*.py")
        if path.name != "findings.py"
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and ast.unparse(node.func) in {"Result", "Finding"}
        if [ast.unparse(argument) for argument in node.args[:1]] != ["Status.HEALTHY"]
    ]
    assert violations == []


@pytest.mark.parametrize("kind", OPTIONS)
def test_an_unknown_option_is_refused(kind: str) -> None:
    with pytest.raises(ValidationError, match="Extra inputs are not permitted"):
        load_kind(kind).options_model.model_validate({**OPTIONS[kind]("127.0.0.1", 1), "unknown_key": 1})


@pytest.mark.parametrize("kind", OPTIONS)
def test_check_options_are_immutable_and_hide_secrets(kind: str) -> None:
    options = make_check(kind, Level.LIVENESS, 1).options
    with pytest.raises(ValidationError):
        setattr(options, next(iter(type(options).model_fields)), "other")
    assert "hunter2" not in repr(options) + options.model_dump_json()


@pytest.mark.parametrize(("kind", "level"), CASES)
async def test_hung_target_is_unhealthy_at_the_deadline(kind: str, level: Level) -> None:
    """The timeout is raised step by step, because on a busy machine a short one may expire before the probe is sent."""
    async with hung_target(kind) as port:
        for timeout_s in (0.3, 3.0, 30.0):
            started = time.monotonic()
            result = await probe(make_check(kind, level, port), timeout_s)
            elapsed_s = time.monotonic() - started
            if "could not be probed" not in result.sentence:
                break
    assert_well_formed(result)
    assert result.status is Status.UNHEALTHY
    assert f"did not respond within {timeout_s:g} s" in result.sentence
    assert timeout_s - 0.01 <= result.latency_s <= elapsed_s


@pytest.mark.parametrize(("kind", "level"), CASES)
async def test_target_that_refuses_connections_is_unhealthy(kind: str, level: Level) -> None:
    with refused() as port:
        result = await probe(make_check(kind, level, port))
    assert_well_formed(result)
    assert result.status is Status.UNHEALTHY
    assert "refuses connections" in result.sentence
    assert result.causes == ("connection_refused",)


@pytest.mark.parametrize(("kind", "level"), CASES)
async def test_unresolvable_host_name_gives_an_unhealthy_alert_only_result(kind: str, level: Level) -> None:
    result = await probe(make_check(kind, level, 1, "no-such-host.invalid"), 5.0)
    assert_well_formed(result)
    assert (result.status, result.is_alert_only) == (Status.UNHEALTHY, True)
    assert "resolved" in result.sentence


@pytest.mark.parametrize(("kind", "level"), [case for case in CASES if case[0] not in CONNECT_ONLY_KINDS])
@pytest.mark.parametrize(
    ("reply", "message"), [(GARBAGE, "did not send a valid"), (b"", "closed the connection")], ids=["garbage", "closed in the middle"]
)
async def test_invalid_reply_or_closed_connection_is_unhealthy(kind: str, level: Level, reply: bytes, message: str) -> None:
    async with answering(reply) as port:
        result = await probe(make_check(kind, level, port))
    assert_well_formed(result)
    assert result.status is Status.UNHEALTHY
    assert message in result.sentence


@pytest.mark.parametrize("first_byte", b"\x00\n\x15$*+-:EHNRS{\x80\xff")  # bytes that have a meaning in one of the protocols
@pytest.mark.parametrize("kind", sorted(set(OPTIONS) - CONNECT_ONLY_KINDS))
@pytest.mark.extended
async def test_garbage_reply_is_unhealthy_or_unknown_whatever_its_first_byte(kind: str, first_byte: int) -> None:
    async with answering(bytes([first_byte]) * 64) as port:
        result = await probe(make_check(kind, Level.LIVENESS, port), 1.0)
    assert_well_formed(result)
    assert result.status in {Status.UNHEALTHY, Status.UNKNOWN}


@pytest.mark.parametrize(("kind", "level"), CASES)
async def test_a_cancelled_probe_ends_at_once_and_leaves_nothing_behind(kind: str, level: Level) -> None:
    async with hung_target(kind) as port:
        before = open_sockets()
        tasks = asyncio.all_tasks()
        check = make_check(kind, level, port)
        log = RunLog()
        task = asyncio.create_task(check.probe(200.0, log))
        await eventually_async(lambda: any("connecting" in line for line in log.lines))
        task.cancel()
        started = time.monotonic()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert time.monotonic() - started < WAIT_LIMIT_S, "without the cancellation the probe would run for 200 s"
        await check.close()
        del task
        await eventually_async(lambda: len(open_sockets() - before) <= server_socket_count(kind), what="sockets closed")
        await eventually_async(lambda: len(asyncio.all_tasks() - tasks) <= server_socket_count(kind), what="tasks ended")


def server_socket_count(kind: str) -> int:
    """Return how many sockets (and tasks) the hung server holds for one client."""
    return 0 if kind in CONNECT_ONLY_KINDS else 1


@pytest.mark.parametrize(("kind", "level"), CASES)
async def test_a_check_may_be_used_again_after_a_failure_and_closed_twice(kind: str, level: Level) -> None:
    check = make_check(kind, level, 1)
    await check.close()
    first = await check.probe(WAIT_LIMIT_S, RunLog())
    second = await check.probe(WAIT_LIMIT_S, RunLog())
    assert (first.status, first.sentence) == (second.status, second.sentence)
    await check.close()
    await check.close()


@pytest.mark.parametrize(
    ("modules", "forbidden"),
    [
        ("checks, checks.base, checks.loading", "'agent', 'actions'"),
        ("checks.network, checks.secret_file, checks.tls_trust", ""),
    ],
    ids=["plugin API", "shared helpers"],
)
def test_base_modules_import_no_heavy_dependencies(modules: str, forbidden: str) -> None:
    script = f"import sys, {modules}; print(sorted({{'psycopg', 'aiohttp', 'redis', 'docker', {forbidden}}} & set(sys.modules)))"
    output = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True, timeout=240).stdout
    assert output.strip() == "[]"
