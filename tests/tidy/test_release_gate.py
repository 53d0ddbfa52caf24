"""Everything that the release gate names exists, and the gate resumes."""

import importlib.util
import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests import steps
from tests.polling import WAIT_LIMIT_S
from tests.release_gate import gate
from tests.steps import PYTEST, ROOT, Step

GATE = gate("0")


def test_each_step_has_its_own_name() -> None:
    assert len({step.name for step in GATE}) == len(GATE)


def test_each_target_of_pytest_has_an_extended_test() -> None:
    targets = [step.command[len(PYTEST)] for step in GATE if step.command[: len(PYTEST)] == PYTEST]
    command = [*PYTEST, "-q", "--collect-only", "-m", "extended", *{target.partition("::")[0] for target in targets}]
    tests = subprocess.check_output(command, text=True, cwd=ROOT, timeout=WAIT_LIMIT_S).splitlines()
    names = {name for test in tests for name in (test, test.partition("[")[0], test.partition("::")[0])}
    assert [target for target in targets if target not in names] == []


@pytest.mark.parametrize("step", [step for step in GATE if step.command[: len(PYTEST)] != PYTEST], ids=lambda step: step.name)
def test_each_other_step_has_its_module_and_files(step: Step) -> None:
    assert "-m" not in step.command or importlib.util.find_spec(step.command[step.command.index("-m") + 1]) is not None
    assert [word for word in step.command if word.startswith("/") and not Path(word).exists()] == []


def test_only_what_has_not_passed_runs_again(tmp_path: Path) -> None:
    def run(**scripts: str) -> tuple[int, list[str]]:
        log = tmp_path / "log"
        log.write_text("")
        chosen = [Step(name, ("sh", "-c", f"echo {name} >> '{log}'; {script}"), "final" in name) for name, script in scripts.items()]
        return steps.run(chosen, tmp_path / "record"), log.read_text().split()

    interrupt = f"sleep 0.1; kill -INT {os.getpid()}; sleep 1; echo stopped >> '{tmp_path}/log'"
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
    try:
        assert run(a="true", b=interrupt, c="true", final="true") == (130, ["a", "b", "stopped"])
    finally:
        signal.signal(signal.SIGINT, previous)
    assert run(a="true", b="false", c="true", final="true") == (1, ["b", "c"])
    assert run(a="true", b="true", c="true", final="true") == (0, ["b", "final"])
    assert run(a="true", b="true", c="true", final="true") == (0, [])
    assert run(a="true", b="true", c="true", final_after_a_change="false") == (1, ["final_after_a_change"])
