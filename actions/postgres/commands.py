"""Run PostgreSQL's programs as the right user, with a deadline, each in a process group that is killed on timeout.

No shell is used, and environment variables that begin with PG are not passed on. A password is passed only in the child's environment,
never on a command line. The output that is kept is bounded.
"""

from __future__ import annotations

import os
import pwd
import shutil
import subprocess
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType

from actions.base import ActionError, ActionTimeout
from actions.instance import Login
from actions.postgres.instance import PostgresInstance
from actions.program import Rights, Tail, run_to_end

KEPT_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class Finished:
    """The exit code of a program and the end of its output (both streams)."""

    code: int
    said: str

    @property
    def last_words(self) -> str:
        """The most telling line: the last error, else the last line at all."""
        lines = [line.strip() for line in self.said.splitlines() if line.strip()]
        telling = [line for line in lines if any(word in line for word in ("FATAL", "PANIC", "error:", "ERROR", "fatal:"))]
        return (telling or lines or [f"exit code {self.code}"])[-1]


async def run(
    instance: PostgresInstance,
    program: str,
    *arguments: str,
    timeout_s: float,
    login: Login | None = None,
    said: Tail | None = None,
    more: Mapping[str, str] = MappingProxyType({}),
) -> Finished:
    """Run one program to its end. Raises ActionTimeout and ActionError.

    `login`: its password goes into the child's environment. `said`: filled with the end of what it prints, for one who must know it even
    when this is cancelled. `more`: of its environment.
    """
    command = (str(find_program(instance, program)), *arguments)
    return await run_words(instance, command, timeout_s, {**program_environment(login), **more}, said)


async def run_words(
    instance: PostgresInstance,
    command: tuple[str, ...],
    timeout_s: float,
    environment: Mapping[str, str] | None = None,
    said: Tail | None = None,
) -> Finished:
    """The same for any program, as the server's user."""
    environment = environment or program_environment(None)
    said = said or Tail(KEPT_BYTES)
    try:
        code = await run_to_end(command, environment, timeout_s, said, umask=0o077, **_rights(instance.os_user))
    except TimeoutError:  # an OSError, too: it goes first
        last = said.text[-200:].strip()
        program = Path(command[0]).name
        raise ActionTimeout(f"{program} was killed after the timeout of {timeout_s:g} s{': ' if last else ''}{last}") from None
    except OSError as error:
        raise ActionError(f"cannot run {command[0]}: {error.strerror}") from error
    return Finished(code, said.text)


def launch(instance: PostgresInstance, program: str, *arguments: str) -> subprocess.Popen[bytes]:
    """Begin one that goes on whatever becomes of this process; what it says goes to the server's log, which is there. Blocks."""
    command = (str(find_program(instance, program)), *arguments)
    log = os.open(instance.log_file, os.O_WRONLY | os.O_APPEND | os.O_NOFOLLOW)
    try:
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            cwd="/",
            env=dict(program_environment(None)),
            umask=0o077,
            **_rights(instance.os_user),
        )
    finally:
        os.close(log)
    threading.Thread(target=process.wait, daemon=True).start()  # reaped when it ends, whoever still waits for it
    return process


def find_program(instance: PostgresInstance, program: str) -> Path:
    """Where `program` is: in bin_dir, else on PATH. Raises ActionError."""
    if instance.bin_dir is not None:
        return instance.bin_dir / program
    found = shutil.which(program)
    if found is None:
        raise ActionError(f"{program} is not on PATH; set postgres.bin_dir")
    return Path(found)


def program_environment(login: Login | None) -> Mapping[str, str]:
    """Without libpq's variables, and without NOTIFY_SOCKET: systemd accepts notifications only from the agent."""
    kept = {
        name: value
        for name, value in os.environ.items()
        if name != "NOTIFY_SOCKET" and (not name.startswith("PG") or name.startswith("PG_OOM_ADJUST_"))
    }
    password = {} if login is None or login.password is None else {"PGPASSWORD": login.password}
    return {**kept, "LC_ALL": "C", **password}


def _rights(os_user: str | None) -> Rights:
    """Drop root's rights; somebody else's process cannot change its user, and need not when it is that user."""
    if os_user is None or os.geteuid() != 0:
        return {}
    account = pwd.getpwnam(os_user)
    return {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": os.getgrouplist(os_user, account.pw_gid)}
