from pathlib import Path
from typing import get_args

import pytest
from pydantic import ValidationError

from agent.configuration.model import EngineName, Group
from agent.configuration.sections.instances import INSTANCES, Instance, Login, Postgres, Service


def test_each_engine_has_an_instance_model_and_a_group_section() -> None:
    assert set(INSTANCES) == set(get_args(EngineName))
    assert set(INSTANCES) <= set(Group.model_fields)


def test_instance_exposes_its_data_directory() -> None:
    assert Postgres(data_dir=Path("/data"), socket_dir=Path("/run")).exclusive_directory == Path("/data")
    assert Instance().exclusive_directory is None


def test_password_and_password_file_are_mutually_exclusive() -> None:
    with pytest.raises(ValidationError, match="mutually exclusive"):
        Login.model_validate({"user": "u", "password": "p", "password_file": "/f"})


@pytest.mark.parametrize(
    ("keys", "sentence"),
    [
        ({}, "needs unit, program, container"),
        ({"unit": "a.service", "program": ["/a"], "directory": "/d"}, "only one of unit, program"),
        ({"unit": "a.service", "container": "one"}, "only one of unit, program, container"),
        ({"container": "one", "docker_host": "192.0.2.1"}, "expected unix:///path/of/the/socket, tcp://HOST:PORT or context://NAME"),
        ({"container": "one", "docker_host": "env"}, "expected unix:///"),
        ({"start": ["/a"], "directory": "/d"}, "set together"),
        ({"program": ["/a"]}, "directory is required"),
    ],
)
def test_service_needs_exactly_one_way_to_be_started(keys: dict[str, object], sentence: str) -> None:
    with pytest.raises(ValidationError, match=sentence):
        Service.model_validate({"runs": "leader", **keys})


def test_only_a_leader_only_service_outside_docker_has_a_port_to_fence() -> None:
    everywhere = Service.model_validate({"runs": "everywhere", "port": 80, "preempt": True, "preempt_after": "5s", "health": ["edge"]})
    leader_only = Service.model_validate({"runs": "leader", "port": 80, "unit": "a.service"})
    assert (everywhere.fenced_port, leader_only.fenced_port) == (None, 80)
    in_container = Service.model_validate({"runs": "leader", "port": 80, "container": "one"})
    assert (in_container.fenced_port, in_container.probe_port) == (None, 80), "Docker's own firewall rules forward its clients"
    assert (everywhere.preempt_after_s, leader_only.preempt_after_s) == (5.0, None)
    assert (everywhere.health_checks, everywhere.has_data) == (("edge",), False)
    assert (Instance().health_checks, Instance().has_data, Instance().preempt_after_s, Instance(port=1).fenced_port) == ((), True, None, 1)
