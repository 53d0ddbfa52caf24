"""`quorate demo`: a real failover on this machine in under a minute, with nothing left behind.

It runs a primary and two standbys, each with an agent and a watchdog, while a client inserts a row every 20 ms. It kills all processes of
the primary, prints the timeline as it happens, and finally reads the acknowledged rows back by id.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shlex
import shutil
import signal
import sys
from dataclasses import dataclass
from pathlib import Path

from actions.base import ActionError
from actions.workload.postgres import servers_of
from actions.workload.writer import Writer
from agent.demo import client
from agent.demo.cluster import GROUP, MEMBERS, Cluster
from agent.demo.disk_speed import is_slow
from agent.demo.throwaway_postgres import find_bin_dir, pypi_bin_dir, usable_bin_dir
from agent.demo.timeline import Step, StepEvent, Timeline, follow_events
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import QuorateError, UsageError
from agent.toolkit.extras import install_command
from agent.toolkit.polling import Polling
from agent.toolkit.text import without_controls
from agent.toolkit.waiting import cancel_and_wait

LEVELS = ("liveness", "readiness", "deep")
READY_TIMEOUT_S = 120.0
ERROR_POLL_S = 1.0
LASTING_ERROR_S = 15.0
WARM_UP_S = 2.0
FAILOVER_TIMEOUT_S = 60.0
REJOIN_TIMEOUT_S = 60.0
COOL_DOWN_S = 0.5
DISK = "/tmp"  # noqa: S108 - short, for the sockets
MEMORY = "/dev/shm"  # noqa: S108
NEEDED_SPACE_MIB = {DISK: 300, MEMORY: 2}  # for the three servers, and for initdb


class DemoFailed(QuorateError):
    """The demo did not complete. The message names the step that failed."""


@dataclass(frozen=True, slots=True)
class DemoResult:
    """The measurements of one demo run."""

    outage_ms: float
    acknowledged: int
    lost: int
    rejoined: bool
    steps: tuple[tuple[str, float], ...]

    def to_json(self) -> str:
        """Return the result as the JSON object that `--output json` prints last."""
        steps = [{"step": name, "at_ms": round(at_ms, 1)} for name, at_ms in self.steps]
        value = {
            "outage_ms": round(self.outage_ms, 1),
            "acknowledged": self.acknowledged,
            "lost": self.lost,
            "rejoined": self.rejoined,
            "steps": steps,
        }
        return json.dumps(value)


def print_progress(line: str) -> None:
    """Print a progress line on standard error, so that it never mixes with the JSON on standard output."""
    sys.stderr.write(without_controls(line) + "\n")
    sys.stderr.flush()


def bin_dir_for(requested: Path | None) -> Path:
    """Return the directory of the Postgres programs: the requested one, else the PyPI package's, else the system's.

    Raises UsageError if there is none.
    """
    if requested is not None and not (requested / "initdb").exists():
        raise UsageError(f"--pg-bin {requested} does not contain initdb")
    bin_dir = requested or pypi_bin_dir() or find_bin_dir()
    if bin_dir is None:
        raise UsageError(f"cannot find Postgres. Pass --pg-bin /usr/lib/postgresql/15/bin, or run: {install_command('demo')}")
    return usable_bin_dir(bin_dir)


async def demo(pg_bin: Path | None, *, watch: bool, output: str) -> DemoResult:
    """Run the demo once, and clean up whatever the outcome."""
    try:
        _require_space()
        cluster = Cluster(bin_dir_for(pg_bin), lambda line: print_progress(f"… {line}"), _parent_directory())
        try:
            return await _run(cluster, watch=watch, output=output)
        except (DemoFailed, client.NotReady) as error:
            raise DemoFailed(f"{error}. {cluster.crash_reason() or await client.describe_group(cluster.api)}") from None
        finally:
            await cluster.close_uninterruptibly()
    except OSError as error:
        raise DemoFailed(f"the demo cannot use {error.filename or 'this machine'}: {error.strerror or error}") from None


def _require_space() -> None:
    for directory, needed_mib in NEEDED_SPACE_MIB.items():
        if Path(directory).is_dir() and (free_mib := shutil.disk_usage(directory).free >> 20) < needed_mib:
            raise DemoFailed(
                f"the demo needs {needed_mib} MiB in {directory}, which has {free_mib} MiB free. Free space there, or enlarge it"
            )


def _parent_directory() -> str:
    """Return where the demo keeps its files. All three servers and the coordinator share that file system."""
    if not is_slow(DISK, SystemClock()):
        return DISK
    needed_mib = sum(NEEDED_SPACE_MIB.values())
    if Path(MEMORY).is_dir() and shutil.disk_usage(MEMORY).free >> 20 >= needed_mib:
        print_progress(f"… the disk of {DISK} is slow, so the demo uses {MEMORY}")
        return MEMORY
    print_progress(f"… the disk of {DISK} is slow. If the demo fails, provide {needed_mib} MiB in {MEMORY}")
    return DISK


async def _wait_for_start(cluster: Cluster) -> str:
    """Return the leader once the group is ready. Raise DemoFailed as soon as a program keeps exiting, or a member's error lasts."""
    starting = asyncio.create_task(client.wait_for_group(cluster.api, READY_TIMEOUT_S))
    lasted_s: dict[str, float] = {}
    try:
        while not (await asyncio.wait({starting}, timeout=ERROR_POLL_S))[0]:
            lasted_s = {name: lasted_s.get(name, 0.0) + ERROR_POLL_S for name in await client.member_errors(cluster.api)}
            if cluster.crash_reason() or max(lasted_s.values(), default=0.0) >= LASTING_ERROR_S:
                raise DemoFailed("the group cannot start")
        return starting.result()
    finally:
        await cancel_and_wait(starting)


async def _run(cluster: Cluster, *, watch: bool, output: str) -> DemoResult:
    await cluster.prepare(levels=())  # a check would count the time until its server has started as an outage
    print_progress("… starting three agents and three watchdogs")
    cluster.start()
    leader = await _wait_for_start(cluster)
    print_progress(f"… {leader} is the primary, with two streaming standbys")
    cluster.set_checks(LEVELS)
    await client.wait_for_checks(cluster.api, len(LEVELS), READY_TIMEOUT_S)
    print_progress(f"… each node checks its Postgres for liveness, for readiness and in depth; see http://{cluster.api[leader]}/metrics")
    timeline = Timeline(on_step=lambda event: print_progress(_format_step(timeline, event)))
    event_readers = [asyncio.create_task(follow_events(name, cluster.api[name], timeline)) for name in MEMBERS]
    writer = Writer(servers_of(cluster.conninfo(), table="quorate_demo"), 0.02, SystemClock())
    writer_task = asyncio.create_task(writer.run())
    try:
        result = await _fail_over(cluster, leader, writer, timeline)
        _print_result(result, output)
        if watch:
            await _watch(cluster)
    finally:
        await cancel_and_wait(writer_task, *event_readers)
    return result


async def _fail_over(cluster: Cluster, leader: str, writer: Writer, timeline: Timeline) -> DemoResult:
    print_progress("… a client inserts a row every 20 ms")
    if not await Polling(FAILOVER_TIMEOUT_S).until(lambda: bool(writer.ledger.acknowledged)):
        raise DemoFailed("the client could not write any row before the primary was killed")
    await asyncio.sleep(WARM_UP_S)
    rows_before_kill = len(writer.ledger.acknowledged)
    first_s = min(writer.ledger.acknowledged.values())
    timeline.killed_s = killed_s = writer.now_s()
    rate = rows_before_kill / (killed_s - first_s)
    print_progress(
        f"{'kill':>12} {0.0:8.1f} ms  {leader}  SIGKILL to every process of the primary ({rows_before_kill} rows "
        f"acknowledged, {rate:.0f} per second)"
    )
    cluster.kill_service(leader)
    if not await timeline.wait_for(Step.PROMOTED, FAILOVER_TIMEOUT_S):
        raise DemoFailed(f"no standby was promoted within {FAILOVER_TIMEOUT_S:.0f} s of the kill")
    await _wait_for_first_write(writer, timeline)
    rejoined = await client.wait_until_streaming(cluster.api, leader, REJOIN_TIMEOUT_S)
    if rejoined:
        timeline.add(StepEvent(Step.REJOINED, leader, writer.now_s(), "the old primary is streaming as a standby"))
    else:
        print_progress(f"{leader} did not rejoin within {REJOIN_TIMEOUT_S:.0f} s. {await client.describe_group(cluster.api)}")
    await asyncio.sleep(COOL_DOWN_S)
    try:
        missing = await writer.missing() or ()
    except ActionError as error:
        raise DemoFailed(f"the client could not read its rows back: {error}") from None
    steps = tuple((step.value, timeline.at_ms(step)) for step in Step if step in timeline.steps)
    return DemoResult(writer.ledger.outage_s(killed_s) * 1000, len(writer.ledger.acknowledged), len(missing), rejoined, steps)


async def _wait_for_first_write(writer: Writer, timeline: Timeline) -> None:
    """Wait for the first row that the new primary acknowledges, which ends the outage, and add it to the timeline."""
    promoted_s = timeline.steps[Step.ELECTED].at_s if Step.ELECTED in timeline.steps else timeline.killed_s
    async for _ in Polling(FAILOVER_TIMEOUT_S, 0.02):
        later = [at_s for at_s in writer.ledger.acknowledged.values() if at_s > promoted_s]
        if later:
            timeline.add(StepEvent(Step.FIRST_WRITE, "client", min(later), "first write acknowledged by the new primary"))
            return
    raise DemoFailed("the client could not write again after the promotion")


def _quorate_command() -> str:
    """Return the command that starts this installation of quorate from any directory."""
    script = Path(sys.executable).with_name("quorate")
    return shlex.join([str(script)] if script.exists() else [sys.executable, "-m", "quorate"])


async def _watch(cluster: Cluster) -> None:
    """Keep the group running until Ctrl-C or SIGTERM."""
    print_progress(f"… web UI: http://{cluster.api[MEMBERS[0]]}/ (press Ctrl-C to stop and clean up)")
    print_progress(f"… Prometheus metrics: http://{cluster.api[MEMBERS[0]]}/metrics")
    print_progress("… to see the status, or to run and measure another failover, use another terminal:")
    for args in ("status --details", "uptime", f"drill {GROUP} switchover --now", f"drill {GROUP} kill --now"):
        print_progress(f"    {_quorate_command()} {args} --config {shlex.quote(str(cluster.config_file))}")
    stop_requested = asyncio.Event()
    loop = asyncio.get_running_loop()
    for signum in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(signum, stop_requested.set)
    await stop_requested.wait()


def _format_step(timeline: Timeline, event: StepEvent) -> str:
    return f"{event.step.value:>12} {timeline.at_ms(event.step):8.1f} ms  {event.node}  {event.sentence}"


def _print_result(result: DemoResult, output: str) -> None:
    """Print the result on standard output."""
    lines = (
        f"outage            {result.outage_ms:.0f} ms, measured by the client",
        f"rows acknowledged {result.acknowledged}",
        f"rows lost         {result.lost}",
    )
    sys.stdout.write((result.to_json() if output == "json" else "\n".join(lines)) + "\n")
    sys.stdout.flush()


def run(pg_bin: Path | None, *, watch: bool, output: str) -> int:
    """Run the demo and return its exit code: 0 if no row was lost and the old primary rejoined, otherwise 1."""
    for name in [name for name in os.environ if name.startswith(("PG", "QUORATE_")) and name != "PG_BIN"]:
        del os.environ[name]  # they are meant for the user's own servers and agents
    try:
        result = asyncio.run(_until_signal(pg_bin, watch=watch, output=output))
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None
    return 0 if result.lost == 0 and result.rejoined else 1


async def _until_signal(pg_bin: Path | None, *, watch: bool, output: str) -> DemoResult:
    """Run the demo as a task that SIGINT, SIGTERM and SIGHUP cancel, so that its cleanup still runs."""
    task = asyncio.create_task(demo(pg_bin, watch=watch, output=output))
    loop = asyncio.get_running_loop()
    for signum in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        with contextlib.suppress(NotImplementedError, RuntimeError):
            loop.add_signal_handler(signum, task.cancel)
    return await task
