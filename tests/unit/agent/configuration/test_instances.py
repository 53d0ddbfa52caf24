from pathlib import Path
from typing import get_args

import pytest
from pydantic import ValidationError

from agent.configuration.instances import INSTANCES, Instance, Login, Postgres, Service
from agent.configuration.model import EngineName, Group


def test_each_engine_has_its_instance_and_its_section_of_a_group() -> None:
    assert set(INSTANCES) == set(get_args(EngineName))
    assert set(INSTANCES) <= set(Group.model_fields)


def test_an_instance_says_which_folder_is_its_own() -> None:
    assert Postgres(data_dir=Path("/data"), socket_dir=Path("/run")).exclusive_directory == Path("/data")
    assert Instance().exclusive_directory is None


def test_one_password_is_enough() -> None:
    with pytest.raises(ValidationError, match="mutually exclusive"):
        Login.model_validate({"user": "u", "password": "p", "password_file": "/f"})


@pytest.mark.parametrize(
    ("keys", "sentence"),
    [
        ({}, "needs unit, program, container"),
        ({"unit": "a.service", "program": ["/a"], "directory": "/d"}, "only one of unit, program"),
        ({"unit": "a.service", "container": "one"}, "only one of unit, program, container"),
        ({"container": "one", "docker_host": "192.0.2.1"}, "expected unix:///path/of/the/socket or tcp://HOST:PORT"),
        ({"start": ["/a"], "directory": "/d"}, "set together"),
        ({"program": ["/a"]}, "directory is required"),
    ],
)
def test_there_is_one_way_to_run_a_service(keys: dict[str, object], sentence: str) -> None:
    with pytest.raises(ValidationError, match=sentence):
        Service.model_validate({"runs": "leader", **keys})


def test_only_what_runs_on_the_leader_alone_has_a_port_to_shut() -> None:
    everywhere = Service.model_validate({"runs": "everywhere", "port": 80, "preempt": True, "preempt_after": "5s", "health": ["edge"]})
    alone = Service.model_validate({"runs": "leader", "port": 80, "unit": "a.service"})
    assert (everywhere.fenced_port, alone.fenced_port) == (None, 80)
    contained = Service.model_validate({"runs": "leader", "port": 80, "container": "one"})
    assert (contained.fenced_port, contained.probe_port) == (None, 80), "Docker's own firewall rules forward its clients"
    assert (everywhere.preempt_after_s, alone.preempt_after_s) == (5.0, None)
    assert (everywhere.health_checks, everywhere.has_data) == (("edge",), False)
    assert (Instance().health_checks, Instance().has_data, Instance().preempt_after_s, Instance(port=1).fenced_port) == ((), True, None, 1)
