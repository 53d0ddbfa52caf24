"""The advice that depends on where the agent runs: under systemd on a host, or in a container. Pure.

Advice for a container has no command, because that differs between Compose, Swarm and Kubernetes. `{node}` stands for the node that the
advice concerns, and `{nodes}` for several.
"""

from __future__ import annotations

from dataclasses import dataclass

from agent.reporting.status import Step

_NO_STANDBY = "Start a standby. Or, to accept commits without one, set sync_timeout to a duration"
_FIX_ERROR = "Fix this error on {node}; quorate retries automatically"
_WATCHDOG_RESTARTS = "The agent restarts it. If this lasts, see the container log of {node}"


@dataclass(frozen=True, slots=True)
class Remedies:
    """The advice for one way of running the agent."""

    agent_unreachable: Step
    agents_unreachable: Step
    bring_back_one: str
    bring_back_several: str
    checks_unreported: Step
    member_error: Step
    no_standby: Step
    fences_missing: Step
    watchdog_down_here: str
    watchdog_down_there: str
    watchdog_privileges: str
    watchdog_keeps_group: str
    stop_all_agents: str
    reload_postgres: str
    correct_postgres_file: str


ON_HOST = Remedies(
    agent_unreachable=Step("The agent on {node} is unreachable. Check the host, then run on {node}", "systemctl start quorate-agent"),
    agents_unreachable=Step("The agents on {nodes} are unreachable. Check the hosts, then run on each", "systemctl start quorate-agent"),
    bring_back_one="check the host, then: systemctl start quorate-agent",
    bring_back_several="check the host, then: systemctl start quorate-agent",
    checks_unreported=Step("Check the host and the coordinator, then run on {node}", "systemctl start quorate-agent"),
    member_error=Step(f"{_FIX_ERROR}. For the log there", "journalctl -u quorate-agent"),
    no_standby=Step(f"{_NO_STANDBY} and run on {{node}}", "systemctl reload quorate-agent"),
    fences_missing=Step("If the watchdog is not running, run on {node}", "systemctl start quorate-watchdog"),
    watchdog_down_here="Run: systemctl start quorate-watchdog",
    watchdog_down_there="Run there: systemctl start quorate-watchdog",
    watchdog_privileges="Run it with the shipped systemd unit (docs/safety.md#fencing)",
    watchdog_keeps_group="If it has not been restarted since an upgrade, run `systemctl kill quorate-watchdog`. Then reload again",
    stop_all_agents="stop the agent and the watchdog on every host (`systemctl stop quorate.target`)",
    reload_postgres="Run `systemctl reload postgresql` there, or `SELECT pg_reload_conf()`",
    correct_postgres_file="Correct that line, and run `systemctl reload postgresql` there",
)
IN_CONTAINER = Remedies(
    agent_unreachable=Step("The agent on {node} is unreachable. Start the container of {node}, or see its log if it is running"),
    agents_unreachable=Step("The agents on {nodes} are unreachable. Start their containers, or see their logs if they are running"),
    bring_back_one="start its container",
    bring_back_several="start their containers",
    checks_unreported=Step("Start the container of {node}. If it is running, check the coordinator"),
    member_error=Step(f"{_FIX_ERROR}. For details, see the container log of {{node}}"),
    no_standby=Step(f"{_NO_STANDBY} in the configuration of {{node}}, which is reloaded automatically"),
    fences_missing=Step("The agent restarts a watchdog that is not running. If this lasts, see the container log of {node}"),
    watchdog_down_here=_WATCHDOG_RESTARTS,
    watchdog_down_there=_WATCHDOG_RESTARTS,
    watchdog_privileges="Give the container of {node} the capabilities IPC_LOCK, SYS_NICE and SYS_PTRACE",
    watchdog_keeps_group="The reload is retried automatically. If this lasts, see the container log of {node}",
    stop_all_agents="stop the agent's container on every node",
    reload_postgres="Run `SELECT pg_reload_conf()` there",
    correct_postgres_file="Correct that line, and run `SELECT pg_reload_conf()` there",
)


def remedies(*, in_container: bool) -> Remedies:
    return IN_CONTAINER if in_container else ON_HOST


def filled(step: Step, **values: str) -> Step:
    """Return the step with its placeholders replaced."""
    return Step(step.words.format_map(values), step.command.format_map(values))
