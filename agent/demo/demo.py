"""`quorate demo`: a real failover on this machine in under a minute, with nothing left behind.

It runs a primary and two standbys, each with an agent and a watchdog, while a client inserts a row every 20 ms. It kills all processes of
the primary, prints the timeline as it happens, and finally reads the acknowledged rows back by id.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import shlex
import signal
import sys
from dataclasses import dataclass
from pathlib import Path

from actions.base import ActionError
from actions.workload.postgres import servers_of
from actions.workload.writer import Writer
from agent.demo import client
from agent.demo.cluster import GROUP, MEMBERS, Cluster
from agent.demo.throwaway_postgres import find_bin_dir, pypi_bin_dir, usable_bin_dir
from agent.demo.timeline import Happened, Step, Timeline, follow_events
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import QuorateError, UsageError
from agent.toolkit.words import without_controls

READY_TIMEOUT_S = 120.0
WARM_UP_S = 2.0
FAILOVER_TIMEOUT_S = 60.0
REJOIN_TIMEOUT_S = 60.0
AFTERWARDS_S = 0.5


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


def say(line: str) -> None:
    """Print a progress line on standard error, so that it never mixes with the JSON on standard output."""
    sys.stderr.write(without_controls(line) + "\n")
    sys.stderr.flush()


def bin_dir_for(named: Path | None) -> Path:
    """Return the directory of the Postgres programs: the requested one, else the PyPI package's, else the system's.

    Raises UsageError if there is none.
    """
    if named is not None and not (named / "initdb").exists():
        raise UsageError(f"--pg-bin {named} does not contain initdb")
    found = named or pypi_bin_dir() or find_bin_dir()
    if found is None:
        raise UsageError("cannot find Postgres. Run pip install 'quorate[demo]', or pass --pg-bin /usr/lib/postgresql/15/bin")
    return usable_bin_dir(found)


async def demo(pg_bin: Path | None, *, watch: bool, output: str) -> DemoResult:
    """Run the demo once, and clean up whatever the outcome."""
    cluster = Cluster(bin_dir_for(pg_bin), lambda line: say(f"… {line}"))
    try:
        return await _run(cluster, watch=watch, output=output)
    except QuorateError:
        say(cluster.last_words())
        raise
    finally:
        await cluster.take_down()


async def _run(cluster: Cluster, *, watch: bool, output: str) -> DemoResult:
    await cluster.prepare()
    say("… starting three agents and three watchdogs")
    cluster.start()
    leader = await client.wait_for_group(cluster.api, READY_TIMEOUT_S)
    say(f"… {leader} is the primary, with two streaming standbys")
    timeline = Timeline(on_step=lambda happened: say(_line(timeline, happened)))
    followers = [asyncio.create_task(follow_events(name, cluster.api[name], timeline)) for name in MEMBERS]
    writer = Writer(servers_of(cluster.conninfo(), table="quorate_demo"), 0.02, SystemClock())
    writing = asyncio.create_task(writer.run())
    try:
        result = await _fail_over(cluster, leader, writer, timeline)
        _report(result, output)
        if watch:
            await _watch(cluster)
    finally:
        for task in (writing, *followers):
            task.cancel()
        await asyncio.gather(writing, *followers, return_exceptions=True)
    return result


async def _fail_over(cluster: Cluster, leader: str, writer: Writer, timeline: Timeline) -> DemoResult:
    say("… a client inserts a row every 20 ms")
    deadline_s = writer.now_s() + FAILOVER_TIMEOUT_S
    while not writer.ledger.acknowledged:
        if writer.now_s() > deadline_s:
            raise DemoFailed("the client could not write any row before the primary was killed")
        await asyncio.sleep(0.02)
    await asyncio.sleep(WARM_UP_S)
    before = len(writer.ledger.acknowledged)
    first_s = min(writer.ledger.acknowledged.values())
    timeline.killed_s = killed_s = writer.now_s()
    rate = before / (killed_s - first_s)
    say(
        f"{'kill':>12} {0.0:8.1f} ms  {leader}  SIGKILL to every process of the primary ({before} rows acknowledged, {rate:.0f} per second)"
    )
    cluster.kill_service(leader)
    if not await timeline.wait_for(Step.PROMOTED, FAILOVER_TIMEOUT_S):
        raise DemoFailed(f"no standby was promoted within {FAILOVER_TIMEOUT_S:.0f} s of the kill; see `quorate status {GROUP}`")
    await _first_write(writer, timeline)
    rejoined = await client.wait_until_streaming(cluster.api, leader, REJOIN_TIMEOUT_S)
    if rejoined:
        timeline.add(Happened(Step.REJOINED, leader, writer.now_s(), "the old primary is streaming as a standby"))
    await asyncio.sleep(AFTERWARDS_S)
    try:
        missing = await writer.missing() or ()
    except ActionError as error:
        raise DemoFailed(f"the client could not read its rows back: {error}") from None
    steps = tuple((step.value, timeline.at_ms(step)) for step in Step if step in timeline.steps)
    return DemoResult(writer.ledger.outage_s(killed_s) * 1000, len(writer.ledger.acknowledged), len(missing), rejoined, steps)


async def _first_write(writer: Writer, timeline: Timeline) -> None:
    """Wait for the first row that the new primary acknowledges, which ends the outage, and add it to the timeline."""
    deadline_s = writer.now_s() + FAILOVER_TIMEOUT_S
    promoted_s = timeline.steps[Step.ELECTED].at_s if Step.ELECTED in timeline.steps else timeline.killed_s
    while writer.now_s() < deadline_s:
        later = [at_s for at_s in writer.ledger.acknowledged.values() if at_s > promoted_s]
        if later:
            timeline.add(Happened(Step.FIRST_WRITE, "client", min(later), "first write acknowledged by the new primary"))
            return
        await asyncio.sleep(0.02)
    raise DemoFailed("the client could not write again after the promotion")


def _own_command() -> str:
    """Return the command that starts this installation of quorate from any directory."""
    script = Path(sys.executable).with_name("quorate")
    return shlex.join([str(script)] if script.exists() else [sys.executable, "-m", "agent"])


async def _watch(cluster: Cluster) -> None:
    """Keep the group running until Ctrl-C or SIGTERM."""
    say(f"… web UI: http://{cluster.api[MEMBERS[0]]}/ (press Ctrl-C to stop and clean up)")
    say("… to see the status, or to run and measure another failover, use another terminal:")
    for words in ("status", f"drill {GROUP} switchover --now", f"drill {GROUP} kill --now"):
        say(f"    {_own_command()} {words} --config {shlex.quote(str(cluster.config_file))}")
    ended = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, ended.set)
    await ended.wait()


def _line(timeline: Timeline, happened: Happened) -> str:
    return f"{happened.step.value:>12} {timeline.at_ms(happened.step):8.1f} ms  {happened.node}  {happened.sentence}"


def _report(result: DemoResult, output: str) -> None:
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
    try:
        result = asyncio.run(_until_signal(pg_bin, watch=watch, output=output))
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None
    return 0 if result.lost == 0 and result.rejoined else 1


async def _until_signal(pg_bin: Path | None, *, watch: bool, output: str) -> DemoResult:
    """Run the demo as a task that SIGINT, SIGTERM and SIGHUP cancel, so that its cleanup still runs."""
    task = asyncio.create_task(demo(pg_bin, watch=watch, output=output))
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        with contextlib.suppress(NotImplementedError, RuntimeError):
            loop.add_signal_handler(number, task.cancel)
    return await task
