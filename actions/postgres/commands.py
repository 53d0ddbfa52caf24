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

from actions.base import ActionError
from actions.command import run_command
from actions.instance import Login
from actions.postgres.files import major_version
from actions.postgres.instance import PostgresInstance
from agent.toolkit.clients.postgres_sessions import OWN, startup_options
from agent.toolkit.files import open_descriptor
from agent.toolkit.system.program import Credentials, Tail, credentials_of_user
from agent.toolkit.threads import in_thread

OUTPUT_LIMIT_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class ProgramResult:
    """The exit code of a program and the end of its output (both streams)."""

    code: int
    output: str

    @property
    def error_line(self) -> str:
        """The last line with an error, or else the last line of output, or else the exit code."""
        lines = [line.strip() for line in self.output.splitlines() if line.strip()]
        error_lines = [line for line in lines if any(marker in line for marker in ("FATAL", "PANIC", "error:", "ERROR", "fatal:"))]
        return (error_lines or lines or [f"exit code {self.code}"])[-1]


async def run(
    instance: PostgresInstance,
    program: str,
    *arguments: str,
    timeout_s: float,
    login: Login | None = None,
    output: Tail | None = None,
    extra_environment: Mapping[str, str] = frozendict(),
) -> ProgramResult:
    """Run a Postgres program to completion. Raises ActionTimeout and ActionError.

    The password of `login` is passed in the environment. `output` receives the end of the program's output, so that the caller has it even
    after a cancellation.
    """
    path = await in_thread(find_program, instance, program) if instance.bin_dir is None else instance.bin_dir / program
    command = (str(path), *arguments)
    return await run_as_owner(instance, command, timeout_s, {**program_environment(login), **extra_environment}, output)


async def run_as_owner(
    instance: PostgresInstance,
    command: tuple[str, ...],
    timeout_s: float,
    environment: Mapping[str, str] | None = None,
    output: Tail | None = None,
) -> ProgramResult:
    """Run any command to completion as the server's user. Raises like `run`."""
    given = environment or program_environment(None)
    variables, privileges = await in_thread(lambda: (_owners_environment(instance.os_user, given), _privileges(instance.os_user)))
    output = output or Tail(OUTPUT_LIMIT_BYTES)
    result = await run_command(command[0], command, variables, timeout_s, output, umask=0o077, **privileges)
    return ProgramResult(result.code, output.text)


def launch(instance: PostgresInstance, program: str, *arguments: str) -> subprocess.Popen[bytes]:
    """Start a program that outlives this process. Its output is appended to the server's log, which must exist. Blocks."""
    command = (str(find_program(instance, program)), *arguments)
    with open_descriptor(instance.log_file, os.O_WRONLY | os.O_APPEND | os.O_NOFOLLOW) as log:
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            cwd="/",
            env=_owners_environment(instance.os_user, program_environment(None)),
            umask=0o077,
            **_privileges(instance.os_user),
        )
    threading.Thread(target=process.wait, daemon=True).start()  # reap it even if the caller stops waiting
    return process


def find_program(instance: PostgresInstance, program: str) -> Path:
    """Return the path of `program` in bin_dir, or on PATH if bin_dir is not set. Raises ActionError."""
    if instance.bin_dir is not None:
        return instance.bin_dir / program
    path = shutil.which(program)
    if path is None:
        raise ActionError(f"{program} is not on PATH; set postgres.bin_dir")
    return Path(path)


def program_environment(login: Login | None) -> Mapping[str, str]:
    """Return the environment for a Postgres program, with the password of `login`.

    libpq's variables are removed, and so is NOTIFY_SOCKET, because systemd accepts notifications only from the agent.
    """
    inherited = {
        name: value
        for name, value in os.environ.items()
        if name != "NOTIFY_SOCKET" and (not name.startswith("PG") or name.startswith("PG_OOM_ADJUST_"))
    }
    password = {} if login is None or login.password is None else {"PGPASSWORD": login.password}
    return {**inherited, "LC_ALL": "C", **password}


async def session_variables(instance: PostgresInstance) -> Mapping[str, str]:
    """Return the variables for a program that logs in for quorate. A server must not get them, or its own connections would."""
    try:
        server_version = await in_thread(major_version, instance.data_dir) * 10_000
    except OSError, ValueError:
        server_version = 0
    return {"PGOPTIONS": startup_options({**OWN, "default_transaction_read_only": "off"}, server_version)}


def _owners_environment(os_user: str | None, environment: Mapping[str, str]) -> dict[str, str]:
    """Replace root's identity with that of `os_user`. libpq makes no TLS connection if it may not look into $HOME."""
    if os_user is None or os.geteuid() != 0:
        return dict(environment)
    neutral = {name: value for name, value in environment.items() if not name.startswith("XDG_")}
    return {**neutral, "HOME": pwd.getpwnam(os_user).pw_dir, "USER": os_user, "LOGNAME": os_user}


def _privileges(os_user: str | None) -> Credentials:
    """Return the arguments that drop root's privileges to `os_user`. They are empty if this process is not root and cannot switch users."""
    return {} if os_user is None or os.geteuid() != 0 else credentials_of_user(os_user, with_groups=True)
