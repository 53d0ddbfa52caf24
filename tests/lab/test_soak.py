"""The soak test measures outages and fencing correctly, and fails when an acknowledged write is lost."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.fences import Fences
from tests.lab.fences import in_words as fences_in_words
from tests.lab.lab import what_is_missing
from tests.lab.measures import Acknowledged, Samples, Span, gaps_s, new_primary_after_s
from tests.plugins.left_out import left_out, require_part

ROOT = Path(__file__).resolve().parents[2]
S = 1_000_000_000


def at(*seconds: float) -> list[Acknowledged]:
    return [Acknowledged(number, int(s * S), int(s * S)) for number, s in enumerate(seconds)]


def test_gaps_are_all_times_without_an_acknowledged_write() -> None:
    ledger = at(0.5, 1.0, 3.0, 3.1, 9.0)
    assert gaps_s(ledger, S, 10 * S, 0.5) == [2.0, 5.9, 1.0]
    assert gaps_s(ledger, 2 * S, 9 * S, 0.5) == [2.0, 5.9], "a gap that is already open counts from its start"
    assert gaps_s([], S, 2 * S, 0.5) == [1.0]
    assert gaps_s(at(*(n / 10 for n in range(100))), 0, 99 * S // 10, 0.5) == []


def test_a_new_primary_is_another_one_that_begins_later() -> None:
    def span(first_s: float) -> Span:
        return Span(int(first_s * S), int(first_s * S), int(first_s * S) + S, int(first_s * S) + S)

    samples = Samples({"h1": [span(1), span(6)], "h2": [span(2), span(7)]})
    assert new_primary_after_s(samples, "h1", 3 * S) == 4
    assert new_primary_after_s(samples, "h2", 3 * S) == 3
    assert new_primary_after_s(samples, "h1", 8 * S) is None


def test_every_fence_must_be_in_time_and_none_early() -> None:
    assert Fences(after_ms=[0.1, 500.0]).ok
    assert not Fences(after_ms=[0.1, 500.1]).ok
    assert not Fences(after_ms=[-0.1, 10.0]).ok, "a fence before the deadline is a failure"
    assert not Fences().ok
    assert fences_in_words(Fences("busy", [20.0, 501.0], [1.0, 2.0], [0.9, 0.91])).endswith("1 of 2 within 500 ms")


FINDS = """
import json, sys
from dataclasses import asdict
from pathlib import Path
from tests.lab import soak

really, calls = soak.lost_of, []

def lose(*given):
    found = really(*given)
    if found is not None:  # otherwise there is no primary, and the soak test retries
        calls.append(given)
    return [3] if len(calls) > 1 else found

soak.lost_of = lose
report = soak.run(900, 11, lambda line: print(line, file=sys.stderr), Path(sys.argv[1]))
print(json.dumps(asdict(report)))
"""


@pytest.mark.slow
def test_a_find_ends_the_soak_and_keeps_everything(tmp_path: Path) -> None:
    """The script reports an acknowledged row as lost from the second round on."""

    require_part("Consul")
    if (missing := what_is_missing()) is not None:
        left_out(*missing)
    done = subprocess.run([sys.executable, "-c", FINDS, str(tmp_path)], check=False, capture_output=True, text=True, cwd=ROOT)
    assert done.returncode == 0, done.stderr
    report = json.loads(done.stdout.splitlines()[-1])
    assert report["rounds"] == 2
    assert report["failed"] == ["round 2: 1 acknowledged writes are gone, the first is 3"]
    assert report["acknowledged_lost"] == 1
    assert (tmp_path / "timeline.txt").read_text().count("round ") >= 2
    assert "fault" in (tmp_path / "last_round.yaml").read_text()
    assert (tmp_path / "h1" / "agent.log").exists()
    assert json.loads((tmp_path / "report.json").read_text())["seed"] == 11
