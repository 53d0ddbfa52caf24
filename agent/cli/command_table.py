"""Every command of `quorate`, with the module that defines it. `quorate --help` prints this table, and imports none of them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Command:
    """An entry of the command table. `module` is in agent.cli.commands, and `summary` is the first line of the command's help."""

    name: str
    module: str
    summary: str
    has_subcommands: bool = False


SECTIONS: Mapping[str, tuple[Command, ...]] = {
    "Set up": (
        Command("demo", "agent_commands", "Demonstrate a failover on this machine."),
        Command("init", "init_command", "Generate the initial quorate.yaml."),
        Command("create", "init_command", "Initialise the database of a new PostgreSQL group."),
        Command("config", "config_commands", "Validate, reload or show the configuration.", has_subcommands=True),
        Command("coordinator", "coordinator_commands", "Make certificates for Consul or etcd, or run their tools.", has_subcommands=True),
        Command("doctor", "doctor_command", "Show whether the setup is ready for production."),
        Command("files", "files_command", "List, print or write the files that come with quorate."),
        Command("completion", "completion_command", "Print the completion script for a shell."),
    ),
    "Observe": (
        Command("status", "status_commands", "Show the health of each group and what to do."),
        Command("explain", "status_commands", "Show the failover candidate and what blocks a failover."),
        Command("history", "status_commands", "List failovers, switchovers, write stalls and pauses."),
        Command("uptime", "uptime_command", "Show availability, error budgets and outages."),
        Command("check", "check_commands", "Run this node's checks once, without an agent."),
    ),
    "Maintain": (
        Command("switchover", "operator_commands", "Switch over to another member or site."),
        Command("pause", "operator_commands", "Turn automatic failover off (maintenance mode)."),
        Command("resume", "operator_commands", "Turn automatic failover back on after a pause."),
        Command("silence", "silence_command", "Silence checks during maintenance, or list the silences."),
        Command("restart", "operator_commands", "Restart one member's service, or all in turn."),
        Command("leave", "operator_commands", "Stop managing this host's server, without downtime."),
    ),
    "Recover": (
        Command("failover", "override_commands", "Promote a member that is not eligible."),
        Command("recover", "override_commands", "Recover a group, with the named member as leader."),
        Command("reinit", "override_commands", "Rebuild a member from the primary."),
        Command("restore", "restore_command", "Restore a group, a database or a table from a backup."),
    ),
    "Protect": (
        Command("backup", "backup_commands", "Set up, take and list backups.", has_subcommands=True),
        Command("drill", "drill_command", "Run a drill, and compare the measured RTO and RPO with the objectives."),
        Command("job", "job_commands", "List, follow and abort backups, restores, drills, restarts and rollouts.", has_subcommands=True),
        Command("remediation", "remediation_commands", "Manage automatic remediation of alerts.", has_subcommands=True),
        Command("notify", "notify_command", "Test notification channels.", has_subcommands=True),
    ),
    "Deploy": (
        Command("gate", "gate_command", "Show whether a gate is open, and what blocks it."),
        Command("ha-status", "gate_command", "Print the HA pair of Kubernetes clusters as JSON."),
        Command("rollout", "traffic_commands", "Move traffic to the other side in steps, and roll back if it is worse."),
        Command("traffic", "traffic_commands", "Show the weights of a traffic split on each proxy, or set them."),
    ),
    "Daemons and tools": (
        Command("agent", "agent_commands", "Run this node's agent in the foreground."),
        Command("watchdog", "agent_commands", "Run this node's watchdog in the foreground."),
        Command("sentinel-event", "sentinel_command", "Forward a Redis Sentinel event to this node's agent."),
        Command("replay", "replay_command", "Replay recorded decisions."),
    ),
}
COMMANDS = tuple(command for commands in SECTIONS.values() for command in commands)
