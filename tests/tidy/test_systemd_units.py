"""The settings of the shipped units that a lab host cannot show.

tests/lab/installation/test_debian_hosts.py runs the units under a real systemd.
"""

from pathlib import Path

import pytest

from agent.watchdog.niceness import NICENESS

UNITS_DIR = Path(__file__).parents[2] / "config" / "systemd"


def settings(unit: str) -> list[str]:
    return [line for line in (UNITS_DIR / unit).read_text().splitlines() if line and not line.startswith(("#", "Description="))]


PRIORITY = {f"Nice={NICENESS}", f"LimitNICE={NICENESS}"}


@pytest.mark.parametrize("daemon", ["agent", "watchdog"])
def test_a_template_differs_from_its_plain_unit_only_in_the_node_name(daemon: str) -> None:
    template = [line.replace("@%i", "").replace(" --node %i", "").replace("%i", "%l") for line in settings(f"quorate-{daemon}@.service")]
    assert template == [line for line in settings(f"quorate-{daemon}.service") if not line.startswith("ExecStartPre=")]


@pytest.mark.parametrize(
    ("daemon", "required"),
    [
        (
            "agent",
            {"KillMode=process", "OOMPolicy=continue", "OOMScoreAdjust=-900", *PRIORITY, "Environment=QUORATE_WATCHDOG=unit"},
        ),
        (
            "watchdog",
            {
                "OOMScoreAdjust=-1000",
                "LimitMEMLOCK=infinity",
                "LimitRTPRIO=50",
                *PRIORITY,
                "AmbientCapabilities=CAP_NET_ADMIN CAP_SYS_PTRACE",
            },
        ),
    ],
)
def test_each_daemon_is_protected_and_always_restarted(daemon: str, required: set[str]) -> None:
    lines = settings(f"quorate-{daemon}.service")
    assert {*required, "Type=notify", "Restart=always", "RestartSec=100ms", "StartLimitIntervalSec=0"} <= set(lines)
    assert not [line for line in lines if line.startswith(("Requires=", "BindsTo="))], "neither may stop because the other has"
