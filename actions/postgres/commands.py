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
        """The last line with an error, or else the last line of output, or else the exit code."""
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
    """Run a Postgres program to completion. Raises ActionTimeout and ActionError.

    The password of `login` is passed in the environment. `output` receives the end of the program's output, so that the caller has it even
    after a cancellation.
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
    """Run any command to completion as the server's user. Raises like `run`."""
    environment = environment or program_environment(None)
    said = said or Tail(KEPT_BYTES)
    try:
        code = await run_to_end(command, environment, timeout_s, said, umask=0o077, **_rights(instance.os_user))
    except TimeoutError:  # a subclass of OSError, so it must be caught first
        last = said.text[-200:].strip()
        program = Path(command[0]).name
        raise ActionTimeout(f"{program} was killed after the timeout of {timeout_s:g} s{': ' if last else ''}{last}") from None
    except OSError as error:
        raise ActionError(f"cannot run {command[0]}: {error.strerror}") from error
    return Finished(code, said.text)


def launch(instance: PostgresInstance, program: str, *arguments: str) -> subprocess.Popen[bytes]:
    """Start a program that outlives this process. Its output is appended to the server's log, which must exist. Blocks."""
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
    threading.Thread(target=process.wait, daemon=True).start()  # reap it even if the caller stops waiting
    return process


def find_program(instance: PostgresInstance, program: str) -> Path:
    """Return the path of `program` in bin_dir, or on PATH if bin_dir is not set. Raises ActionError."""
    if instance.bin_dir is not None:
        return instance.bin_dir / program
    found = shutil.which(program)
    if found is None:
        raise ActionError(f"{program} is not on PATH; set postgres.bin_dir")
    return Path(found)


def program_environment(login: Login | None) -> Mapping[str, str]:
    """Return the environment for a Postgres program, with the password of `login`.

    libpq's variables are removed, and so is NOTIFY_SOCKET, because systemd accepts notifications only from the agent.
    """
    kept = {
        name: value
        for name, value in os.environ.items()
        if name != "NOTIFY_SOCKET" and (not name.startswith("PG") or name.startswith("PG_OOM_ADJUST_"))
    }
    password = {} if login is None or login.password is None else {"PGPASSWORD": login.password}
    return {**kept, "LC_ALL": "C", **password}


def _rights(os_user: str | None) -> Rights:
    """Return the arguments that drop root's privileges to `os_user`. They are empty if this process is not root and cannot switch users."""
    if os_user is None or os.geteuid() != 0:
        return {}
    account = pwd.getpwnam(os_user)
    return {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": os.getgrouplist(os_user, account.pw_gid)}
