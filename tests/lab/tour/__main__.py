"""`make tour`: runs config/examples/full-stack on real servers, breaks it in five ways, and measures what the application sees.

The exit code is 0 if every expectation is met, 1 if one is not, 70 if the tour cannot run here, and 130 if it is interrupted.
"""

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import time

from tests.install import needs, system
from tests.lab.__main__ import EX_FAILED, EX_INTERRUPTED, EX_LAB, EX_OK, interrupt_on_signals
from tests.lab.faults import cgroups
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import LabFailed, unsupported_reason
from tests.lab.tour import outside
from tests.lab.tour.forwarding import Forwarder
from tests.lab.tour.instruments import Figures, running_instruments
from tests.lab.tour.resources import resource_usage
from tests.lab.tour.stack import API_PORT, GROUPS, PARTS, Stack, running_stack
from tests.lab.tour.steps import STEPS, Tour, max_downtime_s

INTRODUCTION = """\
The tour runs a web shop on three hosts, with Postgres, Redis, Traefik, Consul, DNS, Prometheus, Alertmanager and two Kubernetes clusters.
The hosts are namespaces on this machine, so it needs root, cgroup v2 and about 6 GB of memory. It takes about six minutes, and
leaves nothing running."""
COLUMNS = ("step", "longest downtime", "orders", "lost in Postgres", "lost in Redis", "two leaders")


def say(line: str = "") -> None:
    print(line, flush=True)


def obtain_servers() -> None:
    """List what is missing, and then fetch it."""
    if os.geteuid() != 0:
        raise LabFailed("it needs root. Run sudo make tour, or make demo, which needs none")
    if cgroups.for_systemd("trial") is None:
        raise LabFailed("its hosts need a writable control group of version 2. Run it outside a container")
    cgroups.remove(os.getpid())
    missing = [part for part in map(needs.PARTS.__getitem__, PARTS) if part.find() is None]
    say(f"First it fetches these, for {needs.cache_bin().parent}:" if missing else "All its servers are in the cache already.")
    for part in missing:
        say(f"  {part.name}: {part.cost}")
    if unavailable := needs.prepare(say, PARTS):
        raise LabFailed("; ".join(f"no {entry.part.name} ({entry.part.hint})" for entry in unavailable))
    needs.use_cache()
    if reason := unsupported_reason():
        raise LabFailed(reason)


def take_steps(tour: Tour) -> dict[str, Figures]:
    """Return the figures of each step. The tour ends early if something that a step waits for does not happen."""
    table = {}
    for number, step in enumerate(STEPS, 1):
        title = f"{number}. {step.__doc__}"
        say(f"\n{title}")
        began_ns = now_ns()
        step(tour)
        tour.stack.wait_until_healthy()
        table[title] = figures = tour.instruments.figures_since(began_ns)
        tour.say(
            f"All is healthy again. The shop accepted {figures.acknowledged} orders, with a longest pause of {figures.downtime_s:.1f} s."
        )
        tour.expect(figures.lost_in_postgres == figures.lost_in_redis == 0, f"no acknowledged order is lost in step {number}")
        tour.expect(figures.two_leaders_s == 0, f"no group has two leaders in step {number}")
        limit_s = max_downtime_s(tour, step)
        tour.expect(not tour.is_timed or figures.downtime_s <= limit_s, f"the shop is down for at most {limit_s:.1f} s in step {number}")
    return table


def print_table(table: dict[str, Figures]) -> None:
    width = max(map(len, table))
    rows = [
        (title, f"{each.downtime_s:.1f} s", each.acknowledged, each.lost_in_postgres, each.lost_in_redis, f"{each.two_leaders_s:g} s")
        for title, each in table.items()
    ]
    for title, *cells in (COLUMNS, *rows):
        say("  ".join((title.ljust(width), *(str(cell).rjust(len(column)) for cell, column in zip(cells, COLUMNS[1:], strict=True)))))


def gather_leaders(stack: Stack) -> None:
    """Make node1 the leader of every group, for step 2."""
    stack.wait_until_healthy()
    for group in GROUPS:
        if stack.leaders("node1")[group] != "node1":
            stack.hosts.run_on("node1", f"quorate switchover {group} --to node1 --yes")
            stack.wait_until_healthy()


def run(*, watch: bool, is_timed: bool) -> int:
    began_s = time.monotonic()
    forwarders = (Forwarder(), Forwarder()) if watch else ()
    with running_stack(say) as stack:
        gather_leaders(stack)
        say(f"The stack is healthy after {time.monotonic() - began_s:.0f} s. A customer now places ten orders a second through Traefik.")
        if forwarders:
            forwarders[0].start(stack.address("node3"), API_PORT)
            forwarders[1].start(outside.ADDRESS, outside.PROMETHEUS_PORT)
            addresses = f"Web UI of node3: {forwarders[0].url} (any user, password {stack.tokens['read']})\nPrometheus: {forwarders[1].url}"
            say(addresses)
        with running_instruments(stack) as instruments:
            tour = Tour(stack, instruments, is_timed)
            table = take_steps(tour)
            say()
            print_table(table)
            say(f"\n{resource_usage(stack.hosts, 'node2')}")
            say(f"The tour took {time.monotonic() - began_s:.0f} s.")
            say("\n".join(f"FAILED: expected that {failure}." for failure in tour.failures) or "Every expectation is met.")
            if tour.failures:
                say(f"The hosts' logs are in {stack.hosts.save_logs()}")
            if forwarders:
                say(f"\n{addresses}\nPress Ctrl-C to stop the stack and remove it.")
                with contextlib.suppress(KeyboardInterrupt):
                    signal.pause()
    say("The stack is removed.")
    return EX_FAILED if tour.failures else EX_OK


def main() -> int:
    parser = argparse.ArgumentParser(prog="make tour ARGS=", description=__doc__)
    parser.add_argument("--watch", action="store_true", help="make the web UI and Prometheus reachable on loopback, until Ctrl-C")
    parser.add_argument("--untimed", action="store_true", help="expect no durations, as on a busy machine")
    arguments = parser.parse_args()
    os.umask(0o022)  # the servers run as other users
    interrupt_on_signals()
    say(INTRODUCTION)
    try:
        obtain_servers()
        return run(watch=arguments.watch, is_timed=not arguments.untimed)
    except AssertionError as error:
        print("\n".join((f"FAILED: {error}", *getattr(error, "__notes__", ()))), file=sys.stderr)
        return EX_FAILED
    except (LabFailed, system.NotConfirmed, OSError, subprocess.SubprocessError) as error:
        print(f"The tour cannot run: {error}", file=sys.stderr)
        return EX_LAB
    except KeyboardInterrupt:
        return EX_INTERRUPTED


if __name__ == "__main__":
    sys.exit(main())
