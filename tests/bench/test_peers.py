"""One real run under each tool, through the command line of `make bench`. It asserts no duration."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.bench import results
from tests.bench.contenders import CONTENDERS
from tests.bench.parts import parts_of
from tests.lab.network import ROOT, unsupported_reason
from tests.plugins.left_out import left_out, require_part

QUICK_CONTENDERS = ("patroni-tuned-sync", "repmgrd-tuned", "sentinel-tuned", "keepalived-tuned", "quorate-postgres-tuned")
RUN_TIMEOUT_S = 600

pytestmark = [pytest.mark.slow, pytest.mark.extended]


def test_quick_benchmark_includes_every_failover_tool() -> None:
    assert {CONTENDERS[name].product for name in QUICK_CONTENDERS} == {contender.product for contender in CONTENDERS.values()}


@pytest.mark.timeout(RUN_TIMEOUT_S + 20)
@pytest.mark.parametrize("name", QUICK_CONTENDERS)
def test_the_tool_fails_over_when_its_service_is_killed(name: str, tmp_path: Path) -> None:
    for part in parts_of(CONTENDERS[name]):
        require_part(part)
    if (reason := unsupported_reason()) is not None:
        left_out(reason, "run as root")
    options = ["--runs", "1", "--only", name, "--faults", "service_killed", "--folder", str(tmp_path)]
    command = [sys.executable, "-m", "tests.bench", "run", *options]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, timeout=RUN_TIMEOUT_S)
    runs = results.load_runs(tmp_path)
    assert runs, result.stderr
    assert (runs[-1].recovered, runs[-1].failed_over) == (True, True), result.stderr
    assert (runs[-1].lost is None) is CONTENDERS[name].service.behind_vip
    assert result.returncode == (0 if runs[-1].is_valid else 1), result.stderr  # a busy machine may delay the sampler in every pass
