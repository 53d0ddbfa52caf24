"""Validates a configuration file, including the options of plugins, without importing a plugin into the agent."""

from __future__ import annotations

import contextlib
import json
import os
import pickle
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path

from agent.monitoring.worker.protocol import MAX_REPLY_BYTES
from agent.monitoring.worker.supervisor import Failure, child_command, child_environment
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.system.linux import memory_file

VALIDATE_TIMEOUT_S = 40.0


def validate_in_child(path: Path, environment: Mapping[str, str]) -> None:
    """Raises ConfigurationError if the file is invalid, or if a plugin hangs or crashes. Blocks, so call it in a thread."""
    try:
        problems = _problems(path, environment)
    except subprocess.TimeoutExpired:
        problems = [f"{path}: a check plugin did not load within {VALIDATE_TIMEOUT_S:g} s; fix the plugin or remove its checks"]
    except OSError as error:
        problems = [f"{path}: the process that validates check plugins could not be started ({error.strerror})"]
    if problems:
        raise ConfigurationError(tuple(problems))


def _problems(path: Path, environment: Mapping[str, str]) -> list[str]:
    with os.fdopen(memory_file("quorate-validation"), "rb") as output:
        process = subprocess.Popen(
            child_command("validate", str(output.fileno())),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            pass_fds=(output.fileno(),),
            env=child_environment(),
            start_new_session=True,
        )
        try:
            report, _ = process.communicate(pickle.dumps((path, dict(environment))), VALIDATE_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(1)
            raise
        try:
            return [str(problem) for problem in json.loads(os.pread(output.fileno(), MAX_REPLY_BYTES, 0))]
        except ValueError:
            reason = Failure.from_report(report).reason
            return [f"{path}: a check plugin failed while loading (its process {reason}); fix it or remove its checks"]
