"""One step of a scenario: a fault, command or script, with its hosts and options.

Tables define which keys each fault requires and which it allows. Any other key is an error, so that a key is never silently ignored.
"""

import re
from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, JsonValue

from agent.decision import command as commands
from agent.toolkit.units import parse_duration_s

CLIENT = "client"
SHOWN_CHARACTERS = 60
"""How much of a script the timeline shows."""


class Fault(StrEnum):
    """The faults that a step can inject or undo."""

    KILL_SERVICE = "kill_service"
    END_SERVICE = "end_service"
    KILL_BACKEND = "kill_backend"
    KILL_AGENT = "kill_agent"
    KILL_AGENT_DURING = "kill_agent_during"
    KILL_WATCHDOG = "kill_watchdog"
    FREEZE_SERVICE = "freeze_service"
    FREEZE_AGENT = "freeze_agent"
    FREEZE_WATCHDOG = "freeze_watchdog"
    FREEZE_HOST = "freeze_host"
    HOST_DOWN = "host_down"
    HOST_UP = "host_up"
    SITE_DOWN = "site_down"
    SITE_UP = "site_up"
    SITE_ISOLATED = "site_isolated"
    LINK_CUT = "link_cut"
    PARTITION = "partition"
    ONE_WAY = "one_way"
    LOSS = "loss"
    CPU_HOG = "cpu_hog"
    MEMORY_HOG = "memory_hog"
    STORM = "storm"
    DISK_FULL = "disk_full"
    DISK_STALL = "disk_stall"
    CLOCK_STEP = "clock_step"
    CONFIG_CHANGE = "config_change"
    COORDINATOR_LEADER_KILL = "coordinator_leader_kill"
    COORDINATOR_DOWN = "coordinator_down"
    COORDINATOR_UP = "coordinator_up"
    COORDINATOR_WIPE = "coordinator_wipe"
    COORDINATOR_REPLACE = "coordinator_replace"
    COORDINATOR_SNAPSHOT = "coordinator_snapshot"
    COORDINATOR_RESTORE = "coordinator_restore"
    QUORATE_DOWN = "quorate_down"
    QUORATE_UP = "quorate_up"
    DNS_DOWN = "dns_down"
    DNS_UP = "dns_up"
    HEAL = "heal"


class Role(StrEnum):
    """Selects hosts by their role when the step starts."""

    LEADER = "leader"
    STANDBY = "standby"
    WITNESS = "witness"
    COORDINATOR_LEADER = "coordinator_leader"
    CLIENT = CLIENT
    ALL = "all"


class Event(StrEnum):
    """A condition that a step or the end of the run can wait for, instead of a fixed time."""

    WHOLE = "whole"
    """The group is healthy: one primary accepts writes, and every other member is a working standby."""
    TAKEOVER = "takeover"
    """A node other than the previous leader holds the lease and accepts writes."""
    ALERT = "alert"
    """The expected critical alerts have fired."""


class Disk(StrEnum):
    """A directory that has its own file system in the busy profile, or if a step fills it."""

    DATA = "data"
    STATE = "state"
    COORDINATOR = "coordinator"


ROLES = frozenset(role.value for role in Role)
FENCING_FAULTS = frozenset(
    (
        *(Fault.PARTITION, Fault.ONE_WAY, Fault.SITE_ISOLATED, Fault.LINK_CUT, Fault.KILL_AGENT, Fault.KILL_WATCHDOG),
        *(Fault.FREEZE_AGENT, Fault.FREEZE_WATCHDOG, Fault.FREEZE_SERVICE, Fault.FREEZE_HOST, Fault.DISK_FULL, Fault.DISK_STALL),
    )
)
"""The faults after which a surviving leader may have to be fenced. Figures such as `fenced_after_s` count from the last of them."""

HOST = ("host",)
REQUIRED_KEYS: Mapping[Fault, tuple[str, ...]] = {
    **dict.fromkeys((Fault.KILL_SERVICE, Fault.KILL_BACKEND, Fault.KILL_AGENT, Fault.KILL_WATCHDOG, Fault.HOST_DOWN, Fault.HOST_UP), HOST),
    **dict.fromkeys((Fault.END_SERVICE, Fault.QUORATE_DOWN, Fault.QUORATE_UP, Fault.COORDINATOR_REPLACE), HOST),
    **dict.fromkeys((Fault.FREEZE_SERVICE, Fault.FREEZE_AGENT, Fault.FREEZE_WATCHDOG, Fault.FREEZE_HOST, Fault.CPU_HOG), HOST),
    **dict.fromkeys((Fault.SITE_DOWN, Fault.SITE_UP, Fault.SITE_ISOLATED), ("site",)),
    Fault.LINK_CUT: ("between",),
    Fault.KILL_AGENT_DURING: ("host", "during"),
    Fault.PARTITION: ("a", "b"),
    Fault.ONE_WAY: ("from_", "to"),
    Fault.LOSS: ("host", "share"),
    Fault.MEMORY_HOG: ("host", "share"),
    Fault.STORM: ("per_core",),
    Fault.DISK_FULL: ("host", "of"),
    Fault.DISK_STALL: ("host", "disks"),
    Fault.CLOCK_STEP: ("host", "by"),
    Fault.CONFIG_CHANGE: ("host", "set"),
}
OPTIONAL_KEYS: Mapping[Fault, tuple[str, ...]] = {
    Fault.KILL_AGENT: ("stay",),
    Fault.KILL_WATCHDOG: ("stay",),
    Fault.FREEZE_AGENT: ("watchdog",),
    Fault.CPU_HOG: ("per_core",),
    Fault.COORDINATOR_DOWN: HOST,
    Fault.COORDINATOR_UP: HOST,
    Fault.DNS_DOWN: ("stay",),
}
COMMON_KEYS = frozenset({"at", "wait", "after", "phase", "ends_reports", "fault", "command", "shell"})
SELECTORS = ("host", "a", "b", "from_", "to")

_SHARE = re.compile(r"([0-9]{1,2}|100)%", re.ASCII)
_CRASH_POINT = re.compile(r"([A-Z][A-Za-z]+)/([a-z_]+)", re.ASCII)
_KEY = re.compile(r"[a-z0-9_-]+(\.[A-Za-z0-9_-]+)*", re.ASCII)


def _parse_share(raw: object) -> float:
    match = _SHARE.fullmatch(raw) if isinstance(raw, str) else None
    if match is None:
        raise ValueError("expected a share such as 30%")
    return int(match[1]) / 100


def _parse_clock_offset(raw: object) -> float:
    if not isinstance(raw, str) or raw[:1] not in {"+", "-"}:
        raise ValueError("expected a signed duration such as +1h")
    return parse_duration_s(raw[1:]) * (-1 if raw[0] == "-" else 1)


def _check_crash_point(raw: str) -> str:
    match = _CRASH_POINT.fullmatch(raw)
    if match is None or not isinstance(getattr(commands, match[1], None), type):
        raise ValueError("expected COMMAND/STEP such as PromoteService/promote")
    return raw


def _parse_end(raw: object) -> float | Event:
    return Event(raw) if isinstance(raw, str) and raw in set(Event) else parse_duration_s(raw)


Seconds = Annotated[float, BeforeValidator(parse_duration_s), Field(ge=0)]
"""A number of seconds, which the file gives with a unit. For `at`, they count from the start of the workload."""
End = Annotated[float | Event, BeforeValidator(_parse_end)]
"""The end of a run: a time, or an event to wait for."""
Share = Annotated[float, BeforeValidator(_parse_share), Field(gt=0)]
ClockOffset = Annotated[float, BeforeValidator(_parse_clock_offset)]
CrashPoint = Annotated[str, AfterValidator(_check_crash_point)]
Selector = str | tuple[str, ...]


class StrictModel(BaseModel):
    """An immutable model that rejects unknown keys."""

    model_config = ConfigDict(extra="forbid", frozen=True, populate_by_name=False)


class Step(StrictModel):
    """One fault, command or script. It runs no earlier than `at`, and only once the event `after` has happened since the previous step."""

    at: Seconds = 0.0
    wait: Seconds = 0.0
    """The minimum time since the previous step."""
    after: Event | None = None
    phase: Annotated[str, Field(min_length=1)] | None = None
    """The name of a phase that starts with this step. The phase's longest outage is reported under this name."""
    ends_reports: bool = False
    """Whether no agent can report downtime after this step, so that the reports are compared with the client before it."""
    fault: Fault | None = None
    command: str | None = None
    shell: str | None = None
    host: Selector | None = None
    site: str | None = None
    between: tuple[str, str] | None = None
    a: Selector | None = None
    b: Selector | None = None
    from_: Selector | None = Field(None, alias="from")
    to: Selector | None = None
    stay: Literal["dead"] | None = None
    watchdog: bool = False
    share: Share | None = None
    during: CrashPoint | None = None
    per_core: Annotated[int, Field(ge=1, le=300)] | None = None
    of: Literal[Disk.DATA, Disk.STATE] | None = None
    disks: Annotated[tuple[Disk, ...], Field(min_length=1)] | None = None
    by: ClockOffset | None = None
    set: Annotated[dict[str, JsonValue], Field(min_length=1)] | None = None

    @property
    def option_keys(self) -> tuple[str, ...]:
        """The names of the options that this step sets, excluding the keys common to all steps."""
        return tuple(key for key in type(self).model_fields if key not in COMMON_KEYS and getattr(self, key))

    @property
    def name(self) -> str:
        """A description for the timeline and for error messages."""
        if self.shell is not None:
            return f"shell: {' '.join(self.shell.split())[:SHOWN_CHARACTERS]}"
        if self.fault is None:
            return f"quorate {self.command}"
        sides = ((self.a, "|", self.b), (self.from_, "->", self.to))
        details = [f"{format_selector(left)} {sign} {format_selector(right)}" for left, sign, right in sides if left is not None]
        details += [format_selector(self.host)] if self.host is not None else []
        details += self.between or ()
        details += self.disks or ()
        details += [str(value) for value in (self.site, self.during, self.of) if value is not None]
        details += ["and its watchdog"] if self.watchdog else []
        return " ".join((self.fault.value, *details))


def validate_step(step: Step) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield the key and a message for each problem that the step has regardless of the rest of the scenario."""
    if not step.model_fields_set & {"at", "wait", "after"}:
        yield (), "expected `at`, `wait` or `after`"
    if sum(action is not None for action in (step.fault, step.command, step.shell)) != 1:
        yield (), "expected exactly one of `fault`, `command` and `shell`"
        return
    if step.command is not None and not step.command.split():
        yield ("command",), "expected the words after `quorate`"
    action = step.fault.value if step.fault is not None else "a script" if step.shell is not None else "a command"
    required = REQUIRED_KEYS.get(step.fault, ()) if step.fault is not None else ()
    allowed = {*required, *(OPTIONAL_KEYS.get(step.fault, ()) if step.fault is not None else HOST)}
    missing = [key for key in required if getattr(step, key) is None]
    if missing:
        yield (), f"{action} needs {' and '.join(f'`{yaml_key(key)}`' for key in missing)}"
    for key in step.option_keys:
        if key not in allowed:
            yield (yaml_key(key),), f"{action} takes no `{yaml_key(key)}`"
    for key in step.set or ():
        if not _KEY.fullmatch(key):
            yield ("set", key), "expected a key of quorate.yaml with dots, such as groups.main.max_lag"


def yaml_key(key: str) -> str:
    """Return a field's name as it is written in the file. `from_` has an underscore because `from` is a Python keyword."""
    return key.removesuffix("_")


def names_of(selector: Selector | None) -> tuple[str, ...]:
    """Return the host names and roles in a selector."""
    if selector is None:
        return ()
    return (selector,) if isinstance(selector, str) else tuple(selector)


def format_selector(selector: Selector | None) -> str:
    """Format a selector as a comma-separated list."""
    return ", ".join(names_of(selector))
