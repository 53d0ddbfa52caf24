"""The keepalived driver. It runs on two hosts with VRRP and a track_script, as keepalived's documentation describes for a VIP.

The script requests the same page as the clients and as quorate's check. A killed service is not restarted.
"""

import contextlib
import itertools
import os
import signal
from pathlib import Path

from agent.watchdog.process import service_pids
from tests.bench.contenders import KeepalivedSettings
from tests.bench.driver import START_TIMEOUT_S
from tests.bench.lab_driver import VIP, LabPeerDriver
from tests.bench.services import PROXY_PAIR
from tests.bench.testbed import LEADER
from tests.lab.engines.service import PORT, service_dir, traefik_command
from tests.lab.group_file import INTERFACE
from tests.lab.host import LabHost
from tests.lab.network import LabFailed
from tests.polling import eventually

BACKUP_STATE_MESSAGE = "Entering BACKUP STATE"


def configuration(settings: KeepalivedSettings, *, is_preferred: bool) -> str:
    """Return keepalived.conf. `is_preferred` is true for the host that should have the VIP while both are healthy."""
    state = "MASTER" if is_preferred else "BACKUP"
    priority = 101 if is_preferred else 100
    version = 2 if float(settings.advert_int_s).is_integer() else 3  # VRRP version 2 is the default, but rounds to whole seconds
    return f"""\
global_defs {{
    script_user root
    enable_script_security
}}
vrrp_script service {{
    script "/usr/bin/curl -sf -o /dev/null --max-time 0.3 http://127.0.0.1:{PORT}/"
    interval {settings.check_interval_s}
}}
vrrp_instance pair {{
    state {state}
    interface {INTERFACE}
    version {version}
    virtual_router_id 51
    priority {priority}
    advert_int {settings.advert_int_s:g}
    virtual_ipaddress {{
        {VIP}
    }}
    track_script {{
        service
    }}
}}
"""


class Keepalived(LabPeerDriver):
    """Two hosts, each with keepalived and the service."""

    def __init__(self, settings: KeepalivedSettings, binary: Path) -> None:
        super().__init__(PROXY_PAIR)
        self._settings = settings
        self._binary = binary

    def start_service(self) -> None:
        """Start the services before keepalived, because a script that fails at startup would cause a failover."""
        for host in self.lab.members():
            self.lab.engine.start_companions(host, {})
            command = ["env", f"--chdir={service_dir(host)}", *traefik_command(host)]
            host.host.start_unit("service", command, host.directory / "service.log", restart=False)
        for host in self.lab.members():
            eventually(lambda host=host: _responds(host), START_TIMEOUT_S, f"the service of {host.name} responds")
            self._start(host)
        eventually(lambda: self.lab.primary() is self.lab.hosts[LEADER], START_TIMEOUT_S, "the first host has the address")
        others = [host for host in self.lab.members() if host.name != LEADER]
        eventually(
            lambda: all(BACKUP_STATE_MESSAGE in _log_file(host).read_text() for host in others),
            START_TIMEOUT_S,
            "the other is a backup",
        )

    def kill_agent(self, host: LabHost) -> None:
        """Kill all keepalived processes. They are frozen first, so that the VRRP process cannot remove the VIP when its parent dies."""
        pids = service_pids(str(_keepalived_dir(host)), 0)
        for signal_number, pid in itertools.product((signal.SIGSTOP, signal.SIGKILL), pids):
            with contextlib.suppress(ProcessLookupError):  # the track script has exited
                os.kill(pid, signal_number)

    def _start(self, host: LabHost) -> None:
        directory = _keepalived_dir(host)
        directory.mkdir()
        file = directory / "keepalived.conf"
        file.write_text(configuration(self._settings, is_preferred=host.name == LEADER))
        config_test = host.host.run([str(self._binary), f"--config-test={directory / 'test.log'}", "--use-file", str(file)])
        if config_test.returncode != 0:  # otherwise it would run with different settings than the table states
            raise LabFailed(f"keepalived rejects its configuration: {(directory / 'test.log').read_text()[-500:]}")
        options = ["--vrrp", "--dont-fork", "--log-console", "--log-detail", "--use-file", str(file)]
        pids = ["--pid", str(directory / "pid"), "--vrrp_pid", str(directory / "vrrp.pid")]  # all hosts share one file system
        host.host.start_unit(
            "keepalived", ["env", f"--chdir={directory}", str(self._binary), *options, *pids], _log_file(host), restart=False
        )


def _keepalived_dir(host: LabHost) -> Path:
    return host.directory / "keepalived"


def _log_file(host: LabHost) -> Path:
    return host.directory / "keepalived.log"


def _responds(host: LabHost) -> bool:
    return host.host.run(["curl", "-sf", "-o", "/dev/null", "--max-time", "1", f"http://127.0.0.1:{PORT}/"]).returncode == 0
