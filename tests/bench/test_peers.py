"""One real run under each tool, through the command line of `make bench`. It asserts no duration."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.bench import results
from tests.bench.contenders import CONTENDERS, Product
from tests.bench.parts import parts_of
from tests.lab.network import ROOT, why_impossible
from tests.plugins.left_out import left_out, require_part

QUICK = ("patroni-tuned-sync", "repmgrd-tuned", "sentinel-tuned", "keepalived-tuned", "quorate-postgres-tuned-sync")
RUN_S = 600

pytestmark = pytest.mark.slow


def test_every_tool_has_a_quick_cell() -> None:
    assert {CONTENDERS[name].product for name in QUICK} == set(Product)


@pytest.mark.timeout(RUN_S + 20)
@pytest.mark.parametrize("name", QUICK)
def test_the_tool_fails_over_when_its_service_is_killed(name: str, tmp_path: Path) -> None:
    for part in parts_of(CONTENDERS[name]):
        require_part(part)
    if (why := why_impossible()) is not None:
        left_out(why, "run as root")
    options = ["--runs", "1", "--only", name, "--faults", "service_killed", "--folder", str(tmp_path)]
    command = [sys.executable, "-m", "tests.bench", "run", *options]
    done = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, timeout=RUN_S)
    runs = results.kept(tmp_path)
    assert runs, done.stderr
    assert (runs[-1].recovered, runs[-1].failed_over) == (True, True), done.stderr
    assert (runs[-1].lost is None) is CONTENDERS[name].service.behind_vip
    assert done.returncode == (0 if runs[-1].counts else 1), done.stderr  # a busy machine may delay the sampler in every pass
