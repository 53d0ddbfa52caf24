import os
from pathlib import Path

import pytest

from checks.base import Status
from checks.network import ProbeFailed, Reason
from checks.traefik.facts import Certificate
from checks.traefik.metrics import parse, reload_findings

RELOADED = "traefik_config_last_reload_success 1.797545262e+09\n"


def not_after(cn: str, sans: str, serial: int, expiry_s: int) -> str:
    return f'traefik_tls_certs_not_after{{cn="{cn}",sans="{sans}",serial="{serial}"}} {expiry_s}\n'


def test_only_the_newest_certificate_for_the_same_names_is_reported() -> None:
    old = not_after("a", "a,b", 1, 50)
    new = not_after("", "a,b", 2, 90)
    other = not_after("c", "", 3, 10)
    for text in (RELOADED + old + new + other, RELOADED + new + old + other):
        metrics = parse(text, "it")
        assert metrics.reloaded_wall_s == 1797545262
        assert metrics.certificates == (Certificate("a,b", 2, 90), Certificate("c", 3, 10))


@pytest.mark.parametrize(
    ("text", "reason"),
    [("", Reason.LOCAL), (not_after("a", "a", 1, 1), Reason.LOCAL), ("traefik_config_last_reload_success x\n", Reason.GARBAGE)],
)
def test_missing_or_invalid_reload_metric_is_rejected(text: str, reason: Reason) -> None:
    with pytest.raises(ProbeFailed) as caught:
        parse(text, "it")
    assert caught.value.failure.reason is reason


def touch_at(file: Path, at_s: float) -> None:
    file.touch()
    os.utime(file, (at_s, at_s))


def test_only_a_changed_file_that_is_overdue_for_reload_is_reported(tmp_path: Path) -> None:
    for name, at_s in (("old.yaml", 100.9), ("refused.yml", 102.0), ("fresh.toml", 195.0), ("notes.txt", 102.0)):
        touch_at(tmp_path / name, at_s)
    findings = list(reload_findings([tmp_path], reloaded_wall_s=100, now_wall_s=200, reload_within_s=10))
    assert [status for status, *_ in findings] == [Status.DEGRADED]
    assert f"{tmp_path}/refused.yml changed" in findings[0][1]
    (tmp_path / "below.d" / "deeper").mkdir(parents=True)
    touch_at(tmp_path / "below.d" / "deeper" / "lost.yaml", 102.0)
    assert len(list(reload_findings([tmp_path], 100, 200, 10))) == 2, "Traefik also reads subdirectories"
    assert list(reload_findings([tmp_path / "notes.txt"], 100, 200, 10))  # an explicitly named file counts whatever its extension


def test_unreadable_config_file_makes_the_status_unknown(tmp_path: Path) -> None:
    findings = list(reload_findings([tmp_path / "none.yaml"], 100, 200, 10))
    assert findings == [
        (Status.UNKNOWN, f"cannot read {tmp_path}/none.yaml (config_files): No such file or directory", "probe_failed", False)
    ]
