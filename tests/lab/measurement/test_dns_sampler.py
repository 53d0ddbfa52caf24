"""The DNS sampler records to which member a real name server points, and when the server stops responding."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.measurement.measures import read_samples
from tests.lab.measurement.polling_connection import now_ns
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.name_servers import ZONE, BindServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]
NAME = f"db.{ZONE}"


def test_sampler_records_each_dns_target_and_when_the_server_stops_responding(tmp_path: Path) -> None:
    file = tmp_path / "samples"
    with BindServer(require_part("BIND")) as server:
        server.start()
        args = [str(file), NAME, str(server.port), f"127.0.0.9,{server.address}", "h1=192.0.2.11", "h2=192.0.2.12"]
        with subprocess.Popen([sys.executable, "-m", "tests.lab.measurement.dns_sampler", *args]) as sampler:
            try:
                for host, address in (("h1", "192.0.2.11"), ("h2", "192.0.2.12")):
                    server.update(f"del {NAME} A", f"add {NAME} 5 A {address}")
                    eventually(lambda host=host: file.exists() and host in read_samples(file.read_text()).spans, what=host)
                server.freeze()
                eventually(lambda: "ended h2" in file.read_text())
            finally:
                sampler.terminate()
    spans = read_samples(file.read_text()).spans
    assert set(spans) == {"h1", "h2"}
    assert spans["h1"][0].last_answered_ns < spans["h2"][0].first_answered_ns < now_ns()
