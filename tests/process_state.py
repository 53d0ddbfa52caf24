"""The state of a process, as the kernel reports it."""

from agent.toolkit.system.processes import stat_fields


def process_state(pid: int | str) -> str:
    """Return the state's letter, such as "T" for stopped, or an empty string if the process or thread is gone."""
    try:
        return stat_fields(pid)[0].decode()
    except FileNotFoundError, ProcessLookupError:
        return ""


def is_alive(pid: int | str) -> bool:
    return process_state(pid) not in {"Z", "X", ""}
