"""Tests whom a coordinator in containers admits from the Docker host."""

import shlex

from tests.lab.installation.containers.host import DockerHost
from tests.lab.installation.debian.coordinator import HANDSHAKE, PORTS


def assert_requires_the_certificate(docker: DockerHost, coordinator: str, container: str, certificate: str) -> None:
    """`container` is a shell word that names a server, and `certificate` the client's file on the Docker host."""
    address = docker.shell(f"docker inspect -f '{{{{range .NetworkSettings.Networks}}}}{{{{.IPAddress}}}}{{{{end}}}}' {container}")
    for port in PORTS[coordinator]:
        answers = [docker.shell(shlex.join(("python3", "-c", HANDSHAKE, address, str(port), file))) for file in (certificate, "")]
        assert answers == ["admitted", "refused"]
    assert docker.try_shell(f"curl -sf -m 5 http://{address}:{8500 if coordinator == 'consul' else 2379}/").returncode != 0
