"""System packages are installed only after confirmation and leave no service enabled. `make test` needs none."""

from __future__ import annotations

import io
import os
import sys
from pathlib import Path

import pytest

from tests import run
from tests.install import needs, system
from tests.install.parts import CannotObtain, Part

APT_GET = """#!/bin/sh
cd "$(dirname "$0")"
./policy-rc.d sextant start; echo "$? $*" >> log
case "$*" in *install*)
  ln -s /lib/sextant.service etc/systemd/system/multi-user.target.wants/sextant.service
  ln -s ../init.d/sextant etc/rc2.d/S01sextant
  test ! -e broken;;
esac
"""
"""A fake apt-get. It logs the exit code of the service policy, and enables a service as a package would."""


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """A machine with one enabled service and no terminal."""
    for link in ("etc/systemd/system/multi-user.target.wants/ssh.service", "etc/rc2.d/S01ssh"):
        (tmp_path / link).parent.mkdir(parents=True)
        (tmp_path / link).symlink_to("ssh")
    (tmp_path / "apt-get").write_text(APT_GET, encoding="utf-8")
    (tmp_path / "apt-get").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.delenv("YES", raising=False)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(sys, "stdin", io.StringIO("y\n"))
    monkeypatch.setattr(system, "POLICY", tmp_path / "policy-rc.d")
    monkeypatch.setattr(system, "ETC", tmp_path / "etc")
    return tmp_path


def links(machine: Path) -> set[str]:
    return {path.name for path in (machine / "etc").rglob("*") if path.is_symlink()}


def test_make_test_needs_no_system_package() -> None:
    assert [name for name in needs.DEFAULT_PARTS if needs.PARTS[name].system_packages] == []


def test_without_a_terminal_make_test_all_lists_the_packages_and_stops(
    machine: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    part = Part("sextant", "find the way", "", lambda: None, lambda _: None, "", system_packages=("sextant-bin", "almanac"))
    monkeypatch.setattr(needs, "PARTS", {part.name: part})
    monkeypatch.setattr(run, "ALL", ())
    monkeypatch.setattr(sys, "argv", ["run", "all"])
    assert run.main() == run.NOT_CONFIRMED
    output = capsys.readouterr().out
    assert "almanac sextant-bin" in output
    assert "YES=1" in output
    assert not (machine / "log").exists()


@pytest.mark.parametrize("answer", ["\n", "n\n", ""])
def test_installation_prompt_defaults_to_no(machine: Path, monkeypatch: pytest.MonkeyPatch, answer: str) -> None:
    monkeypatch.setattr(sys, "stdin", Terminal(answer))
    with pytest.raises(system.NotConfirmed):
        system.install(["sextant"], print)
    assert not (machine / "log").exists()


def test_confirmed_installation_neither_starts_nor_enables_services(machine: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", Terminal("y\n"))
    system.install(["sextant"], print)
    calls = [line.split() for line in (machine / "log").read_text(encoding="utf-8").splitlines()]
    assert [(call[0], call[-1]) for call in calls] == [("101", "update"), ("101", "sextant")]
    assert links(machine) == {"ssh.service", "S01ssh", "K01sextant"}
    assert not system.POLICY.exists()


def test_failed_installation_leaves_no_new_service_enabled(machine: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("YES", "1")
    (machine / "broken").touch()
    with pytest.raises(CannotObtain):
        system.install(["sextant"], print)
    assert links(machine) == {"ssh.service", "S01ssh", "K01sextant"}
    assert not system.POLICY.exists()


def test_installation_is_refused_if_policy_rc_d_would_start_services(machine: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("YES", "1")
    system.POLICY.write_text("#!/bin/sh\nexit 0\n", encoding="ascii")
    system.POLICY.chmod(0o755)
    with pytest.raises(CannotObtain, match=r"policy-rc\.d"):
        system.install(["sextant"], print)
    assert not (machine / "log").exists()


def test_installation_is_refused_without_root(machine: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("YES", "1")
    monkeypatch.setattr(os, "geteuid", lambda: 1500)
    with pytest.raises(CannotObtain, match="needs root"):
        system.install(["sextant"], print)
    assert not (machine / "log").exists()
