"""The five steps of the tour. Each begins and ends with a healthy stack, and says what it does and what quorate did."""

import json
import textwrap
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from agent.configuration.loader import load
from agent.decision.lease_record import Terms
from agent.toolkit.text import enumeration, without_controls
from tests.lab.measurement import measures
from tests.lab.measurement.pager import ALERTMANAGER
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.tour import outside
from tests.lab.tour.instruments import Instruments
from tests.lab.tour.stack import GROUPS, NODES, Stack, wait_for
from tests.servers.name_servers import answers

WIDTH = 120
MAX_SLOWDOWN = 1.3
"""How much longer the shop may be down when three groups fail over than one group has to wait for its lease."""
MAX_PAUSE_S = 2.0
"""The longest pause of the shop in a step without a failover. Traefik needs that long to notice an instance that hangs."""
DEAD_S = 75.0
"""A host stays down until every problem would have been notified, which takes a minute for those that are not urgent."""
DNS_NAME = "db.example.test"


@dataclass
class Tour:
    """`is_timed` is false on a machine that may be too busy for limits on durations."""

    stack: Stack
    instruments: Instruments
    is_timed: bool
    failures: list[str] = field(default_factory=list)
    election_rounds: int = 0
    """The rounds in which Consul elected its leader after the power cut."""

    def say(self, sentence: str) -> None:
        print(textwrap.fill(sentence, WIDTH, initial_indent="   ", subsequent_indent="   "), flush=True)

    def quote(self, lines: Iterable[str]) -> None:
        for line in map(without_controls, lines):
            print(textwrap.fill(line, WIDTH, initial_indent="     | ", subsequent_indent="     |   "), flush=True)

    def expect(self, is_met: bool, expectation: str) -> None:
        if not is_met:
            self.failures.append(expectation)
            self.say(f"FAILED: expected that {expectation}.")

    def show(self, node: str, command: str) -> int:
        """Run a command as an operator would, print its output, and return its exit code."""
        result = self.stack.hosts.try_shell(f"ssh {node} {command}")
        self.quote([f"{node}$ {command}", *result.stdout.splitlines()])
        return result.returncode


def takeover_wait_s() -> float:
    """Return how long one group waits for the lease of a leader that it no longer hears from."""
    lease = load(outside.EXAMPLE / "quorate.yaml", {}).groups["pg-main"].lease
    return Terms(lease.ttl, lease.fence_budget).takeover_wait_s


def seconds_since(began_ns: int) -> float:
    return (now_ns() - began_ns) / 1e9


def misconfigure_a_standby(tour: Tour) -> None:
    """A standby is misconfigured"""
    stack = tour.stack
    standby = stack.group("pg-main", "node1").heirs[0]
    rules = "/etc/postgresql/15/main/pg_hba.conf"
    tour.say(f"Someone removes the shop's line from pg_hba.conf on {standby}, Postgres's synchronous standby. Replication keeps working.")
    began_ns = now_ns()
    stack.hosts.run_on(standby, f"sed -i 's/^host shop /#&/' {rules}")
    stack.hosts.sql(standby, "SELECT pg_reload_conf()")

    def unfit_members() -> set[str]:
        return {finding.member for finding in stack.group("pg-main", "node1").findings if finding.defeats_failover}

    wait_for(lambda: standby in unfit_members(), what=f"{standby} is reported as unfit")
    tour.say(f"After {seconds_since(began_ns):.0f} s, and before anything has failed, quorate says so:")
    exit_code = tour.show("node1", "quorate status --check")
    tour.expect(exit_code == 1, f"quorate status exits with 1 for a warning, not with {exit_code}")
    tour.say("The line is put back.")
    stack.hosts.run_on(standby, f"sed -i 's/^#host shop /host shop /' {rules}")
    stack.hosts.sql(standby, "SELECT pg_reload_conf()")


def cut_the_power(tour: Tour) -> None:
    """The leaders' host loses power"""
    stack = tour.stack
    assert stack.leaders("node3") == dict.fromkeys(GROUPS, "node1")
    term = stack.consul_term("node3")
    tour.say("node1 leads all three groups. Its power is cut.")
    began_ns = now_ns()
    stack.hosts.hosts["node1"].crash()
    downtime_s = measures.outage_s(tour.instruments.customer.ledger(), began_ns, tour.instruments.wait_for_order())
    leaders = stack.leaders("node3")
    tour.say(f"quorate moves {', '.join(f'{group} to {node}' for group, node in leaders.items())}, each with its VIP.")
    tour.expect(set(leaders.values()) <= {"node2", "node3"}, "every group has another leader")
    _expect_name_to_follow(tour, str(leaders["pg-main"]))
    tour.say(f"The shop is back after {downtime_s:.1f} s. Of that, {takeover_wait_s():.1f} s pass before a lease counts as expired.")
    tour.election_rounds = stack.consul_term("node3") - term
    if tour.election_rounds > 1:
        tour.say(f"node1 also led Consul, which needed {tour.election_rounds} rounds to elect another leader.")
    tour.say(f"node1 stays down for {DEAD_S:.0f} s, to show every message that the team gets:")
    time.sleep(max(0.0, DEAD_S - seconds_since(began_ns)))
    _expect_one_account(tour, began_ns)
    tour.say("node1 gets its power back, and rejoins all three groups by itself.")
    stack.hosts.power_on("node1")
    tour.instruments.sample_vip_on("node1")


def _expect_name_to_follow(tour: Tour, primary: str) -> None:
    address = tour.stack.address(primary)
    wait_for(lambda: list(answers(outside.ADDRESS, 53, DNS_NAME, "A")) == [address], what=f"{DNS_NAME} points to {primary}")
    tour.say(f"{DNS_NAME} now points to {address}.")


def _expect_one_account(tour: Tour, began_ns: int) -> None:
    messages = tour.stack.outside.messages(began_ns)
    for message in messages:
        tour.quote([f"after {(message.at_ns - began_ns) / 1e9:.0f} s, from {message.node}:", *message.text.splitlines()])
    tour.expect(set(GROUPS) <= {subject for message in messages for subject in message.subjects}, "the messages name all three groups")
    if tour.is_timed:
        tour.expect(bool(messages) and set(GROUPS) <= set(messages[0].subjects), "one message reports all three failovers")
        tour.expect(len(messages) <= 2, "only one more follows, to say that the host is still down")
        tour.expect(all(message.node != ALERTMANAGER for message in messages), "Alertmanager sends no page")


def cut_off_a_leader(tour: Tour) -> None:
    """A leader is cut off"""
    stack = tour.stack
    old_leaders = stack.leaders("node1")
    isolated = str(old_leaders["pg-main"])
    groups = [group for group, node in old_leaders.items() if node == isolated]
    others = [node for node in NODES if node != isolated]
    tour.say(f"{isolated}, which leads {enumeration(groups)}, is cut off from the other two hosts. It keeps running, and clients reach it.")
    began_ns = now_ns()
    stack.hosts.network.partition([isolated], others)
    wait_for(lambda: set(stack.leaders(others[0]).values()) <= set(others), what="the others take over")
    tour.instruments.wait_for_order()
    leaders = stack.leaders(others[0])
    fenced_s = measures.fenced_after_s(tour.instruments.samplers[0].samples(), isolated, began_ns, now_ns())
    tour.expect(fenced_s is not None, f"Postgres on {isolated} stops accepting writes")
    tour.say(f"{isolated} cannot renew its leases, so its watchdog fences it. Its Postgres accepts no write after {fenced_s or 0:.1f} s.")
    tour.say(f"Then quorate moves {', '.join(f'{group} to {leaders[group]}' for group in groups)}.")
    _expect_name_to_follow(tour, str(leaders["pg-main"]))
    tour.say(f"The network is repaired, and {isolated} rejoins as a standby.")
    stack.hosts.network.heal()


def hang_a_backend(tour: Tour) -> None:
    """A backend hangs"""
    stack = tour.stack
    main_pid = "systemctl show --property=MainPID --value shop"
    hung_pid = stack.hosts.run_on("node3", main_pid)
    tour.say("The shop on node3 hangs. Its process is still there, so systemd does nothing. Traefik stops sending it customers.")
    began_ns = now_ns()
    stack.hosts.run_on("node3", f"kill -STOP {hung_pid}")
    run = wait_for(lambda: stack.status("node3").remediations.open, what="Alertmanager calls quorate")[0]
    tour.say(f"After {seconds_since(began_ns):.0f} s, Prometheus has fired {run.alert}, and Alertmanager has called quorate.")
    tour.say("quorate confirms the alert with its own check, restarts the unit, and checks again:")
    wait_for(lambda: not stack.status("node3").remediations.open, what="the remediation ends")
    tour.show("node3", "quorate remediation list")
    runs = json.loads(stack.hosts.run_on("node3", "quorate remediation list --output json"))
    tour.expect([(each["node"], each["state"]) for each in runs] == [("node3", "helped")], "one run has fixed the shop on node3")
    tour.expect(stack.hosts.run_on("node3", main_pid) not in (hung_pid, "0"), "the shop on node3 runs in a new process")


def lose_a_cloudspace(tour: Tour) -> None:
    """A cloudspace loses its nodes"""
    stack = tour.stack
    west = stack.outside.cloudspaces["west"]
    tour.expect(tour.show("node1", "quorate gate ha") == 0, "the gate is open at first")
    tour.say("The Kubernetes cluster west loses all its nodes. Its API server keeps answering.")
    began_ns = now_ns()
    west.clear()
    wait_for(lambda: not stack.status("node1").gates[0].is_open, what="the gate closes")
    tour.say(f"After {seconds_since(began_ns):.0f} s the gate is closed, so no deployment starts:")
    tour.expect(tour.show("node1", "quorate gate ha") == 1, "quorate gate exits with 1")
    tour.say("The nodes return, and the gate opens once they have stayed for 10 s.")
    west.add_workers()


STEPS: tuple[Callable[[Tour], None], ...] = (misconfigure_a_standby, cut_the_power, cut_off_a_leader, hang_a_backend, lose_a_cloudspace)
"""The docstring of each is its title."""


def max_downtime_s(tour: Tour, step: Callable[[Tour], None]) -> float:
    """Return the limit for the whole step, including the return of a host."""
    # The host may also lead Consul, whose election can cost a second lease period (docs/safety.md).
    lease_periods = {cut_the_power: 2.0 if tour.election_rounds > 1 else MAX_SLOWDOWN, cut_off_a_leader: 2.0}
    return lease_periods[step] * takeover_wait_s() if step in lease_periods else MAX_PAUSE_S
