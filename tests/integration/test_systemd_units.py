"""The units that are shipped: systemd takes them, and they keep the three lives apart."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from agent.group.fences.own_watchdog import may_start_watchdog
from tests.plugins.left_out import left_out

FOLDER = Path(__file__).parents[2] / "config" / "systemd"
AGENT, WATCHDOG = FOLDER / "quorate-agent.service", FOLDER / "quorate-watchdog.service"


def keys_of(unit: Path) -> dict[str, str]:
    """Section.Key and its value; none is given twice."""
    found: dict[str, str] = {}
    section = ""
    for line in unit.read_text().splitlines():
        if line.startswith("["):
            section = line.strip("[]")
        elif line and not line.startswith("#"):
            key, is_key, value = line.partition("=")
            assert is_key
            assert f"{section}.{key}" not in found
            found[f"{section}.{key}"] = value
    return found


def test_systemd_takes_them(tmp_path: Path) -> None:
    """Its own judgement, with a program that is there in the place of ours."""
    program = shutil.which("systemd-analyze")
    if program is None:
        left_out("no systemd-analyze: the units are read by our own parser only", "install systemd")
    for unit in (AGENT, WATCHDOG):
        text = unit.read_text()
        assert text.count("/opt/quorate/bin/quorate ") == 1
        (tmp_path / unit.name).write_text(text.replace("/opt/quorate/bin/quorate", "/bin/true"))
    units = [str(tmp_path / unit.name) for unit in (AGENT, WATCHDOG)]
    done = subprocess.run([program, "verify", "--man=no", *units], capture_output=True, text=True, timeout=240, check=False)
    ours = [line for line in done.stderr.splitlines() if "quorate-" in line]
    assert (done.returncode, ours) == (0, [])


@pytest.mark.parametrize("unit", [AGENT, WATCHDOG])
def test_each_comes_back_at_once_and_for_ever(unit: Path) -> None:
    keys = keys_of(unit)
    assert keys["Service.Restart"] == "always"
    assert keys["Service.RestartSec"] == "100ms"
    assert keys["Unit.StartLimitIntervalSec"] == "0"
    assert keys["Service.Type"] == "notify"


def test_the_agents_end_is_not_postgres_end() -> None:
    keys = keys_of(AGENT)
    assert keys["Service.KillMode"] == "process"
    assert keys["Service.OOMPolicy"] == "continue"
    assert keys["Service.Environment"] == "QUORATE_WATCHDOG=unit"
    assert not may_start_watchdog(dict([keys["Service.Environment"].split("=")]))
    assert "Unit.BindsTo" not in keys
    assert "Unit.Requires" not in keys  # a watchdog that ends must not take the agent along, which hands over cleanly


def test_the_watchdog_has_all_that_it_asks_for() -> None:
    keys = keys_of(WATCHDOG)
    assert keys["Service.OOMScoreAdjust"] == "-1000"
    assert keys["Service.LimitMEMLOCK"] == "infinity"
    assert int(keys["Service.LimitRTPRIO"]) >= 50
    assert keys["Service.AmbientCapabilities"] == "CAP_NET_ADMIN"
    assert "quorate watchdog --state-dir" in keys["Service.ExecStart"]


IN_A_NAMESPACE = """\
[ "$(readlink /proc/self/ns/mnt)" != "$OUTER" ] || exit 1
mount --make-rprivate /
mount -t tmpfs none /run
mkdir -p /run/systemd/system $XDG_RUNTIME_DIR
cd /
systemd=/lib/systemd/systemd
$systemd --user > /dev/null 2>&1 &
for _ in $(seq 100); do systemctl --user is-active -q default.target && break; sleep 0.1; done
systemctl --user is-active -q default.target || exit 77
systemctl --user start quorate-watchdog quorate-agent
for stopped in quorate-watchdog quorate.target; do
  systemctl --user stop $stopped 2> /dev/null && echo "$stopped stops" || echo "$stopped refuses"
  for _ in $(seq 100); do systemctl --user is-active quorate-watchdog quorate-agent | grep -q deactivating || break; sleep 0.1; done
  systemctl --user is-active quorate-watchdog quorate-agent
done
"""
"""A systemd of its own for the units of a user, which needs no boot. `stop` waits for the unit it names, not for those that end with it."""


def test_one_word_ends_both_and_none_the_watchdog_alone(tmp_path: Path) -> None:
    """A restart of both by hand, on the leader's host, had a healthy primary fenced; and yet there has to be a way to be rid of them."""
    if os.geteuid() != 0 or not Path("/lib/systemd/systemd").exists():
        left_out("no root, or no systemd: nobody tried to stop the units", "install systemd, and run the tests as root")
    units = tmp_path / ".config" / "systemd" / "user"
    units.mkdir(parents=True)
    shutil.copy(FOLDER / "quorate.target", units)
    for unit in (AGENT, WATCHDOG):
        own = unit.read_text().partition("[Service]")[0]
        (units / unit.name).write_text(f"{own}[Service]\nExecStart=/bin/sleep infinity\nRestart=always\nRestartSec=100ms\n")
    places = {"HOME": str(tmp_path), "XDG_RUNTIME_DIR": "/run/own", "OUTER": os.readlink("/proc/self/ns/mnt")}  # noqa: PTH115
    command = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", IN_A_NAMESPACE]
    done = subprocess.run(command, capture_output=True, text=True, timeout=240, check=False, env={"PATH": os.environ["PATH"], **places})
    if done.returncode == 77:
        left_out("systemd does not run here: nobody tried to stop the units", "run the tests where control groups may be written")
    assert done.stdout.splitlines() == ["quorate-watchdog refuses", "active", "active", "quorate.target stops", "inactive", "inactive"]


def test_both_mean_the_same_folder_and_user() -> None:
    agent, watchdog = keys_of(AGENT), keys_of(WATCHDOG)
    assert agent["Service.StateDirectory"].split() == [watchdog["Service.StateDirectory"], "quorate/_coordination"]
    for key in ("User", "Group", "StateDirectoryMode"):
        assert agent[f"Service.{key}"] == watchdog[f"Service.{key}"]
    assert watchdog["Service.ExecStart"].endswith(f"/var/lib/{watchdog['Service.StateDirectory']}")
