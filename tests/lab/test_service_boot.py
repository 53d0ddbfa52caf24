"""A limit of docs/safety.md: nothing fences a service that is started at boot, before quorate."""

import json

import pytest

from tests.lab.engines.service import service_dir, traefik_command
from tests.lab.host import BACKEND
from tests.lab.lab import Lab
from tests.lab.scenario import parse
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.usefixtures("namespaces")]

SCENARIO = {
    "engine": "service",
    "hosts": {"h1": {}, "h2": {}, "h3": {"witness": True}},
    "start": {"leader": "h1", "coordinator_leader": "h3"},
    "group": {"vip": "192.0.2.100/24", "service": {"runs": "leader"}},
}


def test_service_that_starts_before_quorate_serves_until_the_watchdog_runs():
    with Lab(parse(json.dumps(SCENARIO), "a service at boot"), lambda _: None) as lab:
        lab.start()
        leader, standby = lab.members()

        def serving():
            return [host.name for host in lab.members() if lab.observer.request(f"http://{host.address}/", timeout_s=1.0)[0] == 200]

        standby.crash()
        standby.boot_without_quorate()
        lab.engine.start_companions(standby, {})
        command = ["env", "-C", str(service_dir(standby)), *traefik_command(standby)]
        standby.host.start_unit("enabled unit", command, standby.directory / "enabled.log", restart=False)
        eventually(lambda: serving() == [leader.name, standby.name])
        standby.host.stop_unit(BACKEND)
        standby.start_quorate()
        eventually(lambda: not lab.engine.processes(standby))
        assert serving() == [leader.name]
