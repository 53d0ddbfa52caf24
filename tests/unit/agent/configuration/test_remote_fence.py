from typing import Any

import pytest

from agent.configuration.model import Configuration, Group
from agent.configuration.remote_fence import fill_placeholders, validate_remote_fences

DOCKER = {"containers": {"pg1": "db-1", "pg2": "db-2"}}


def fence_errors(**fence: Any) -> list[str]:
    group = Group.model_validate({"engine": "postgres", "members": {"pg1": {}, "pg2": {}}, "remote_fence": fence})
    configuration = Configuration.model_validate({"coordination": {"local": {"path": "/x"}}, "nodes": {"pg1": {}, "pg2": {}}})
    errors = validate_remote_fences(configuration.model_copy(update={"groups": {"pg-main": group}}))
    return [f"{'.'.join(map(str, problem.path[2:]))}: {problem.sentence}" for problem in errors]


@pytest.mark.parametrize(
    "fence",
    [
        {"docker": DOCKER},
        {"docker": {"engine": "tcp://{address}:2375", **DOCKER}},
        {"docker": {"engine": "tcp://[2001:db8::1]:2375", **DOCKER}},
        {"exec": ["/usr/local/bin/off", "{node}", "{address}", "{epoch}", "--now"], "timeout": "5s"},
        {"http": {"url": "https://power.example.test/off/{node}?epoch={epoch}", "body": '{"address": "{address}"}'}},
    ],
)
def test_valid_remote_fence_is_accepted(fence: dict[str, Any]) -> None:
    assert fence_errors(**fence) == []


@pytest.mark.parametrize(
    ("fence", "sentence"),
    [
        ({}, "remote_fence: expected exactly one of docker, exec and http; found none"),
        ({"docker": DOCKER, "exec": ["/bin/true"]}, "remote_fence: expected exactly one of docker, exec and http; found 2"),
        ({"exec": []}, "remote_fence.exec: the command is empty; expected [/path/to/program, argument]"),
        ({"exec": ["off"]}, "remote_fence.exec.0: expected an absolute path to the program"),
        ({"exec": ["/bin/off", "{host}"]}, "remote_fence.exec.1: unknown placeholder {host}; expected one of {node}, {address}, {epoch}"),
        ({"docker": {"containers": {"pg1": "db-1"}}}, "remote_fence.docker.containers: no container is set for pg2"),
        (
            {"docker": {"containers": {**DOCKER["containers"], "pg3": "x"}}},
            "remote_fence.docker.containers.pg3: pg3 is not a member of this group (did you mean pg2?)",
        ),
        (
            {"docker": {"engine": "/var/run/docker.sock", **DOCKER}},
            "remote_fence.docker.engine: expected unix:///path/of/the/socket, tcp://HOST:PORT or context://NAME; HOST may be {address}",
        ),
        (
            {"http": {"url": "https://u:p@power.example.test/"}},
            "remote_fence.http.url: expected an HTTP or HTTPS URL without credentials; put credentials in headers_file",
        ),
        (
            {"http": {"url": "http://power.example.test/", "body": "{name}"}},
            "remote_fence.http.body: unknown placeholder {name}; expected one of {node}, {address}, {epoch}",
        ),
    ],
)
def test_invalid_remote_fence_is_rejected(fence: dict[str, Any], sentence: str) -> None:
    assert sentence in fence_errors(**fence)


def test_known_placeholders_are_substituted() -> None:
    assert fill_placeholders("{node} {address} {epoch} {x}", "pg1", "192.0.2.11", 7) == "pg1 192.0.2.11 7 {x}"
