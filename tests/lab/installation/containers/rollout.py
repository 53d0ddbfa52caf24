"""Builds the images of config/examples/rollout on a Docker host of the lab, with three versions of its application.

The real traefik/whoami has no shell or curl (traefik/whoami, Dockerfile), so a health check that needs them works only on this substitute.
"""

from pathlib import Path

from tests.lab.installation.containers.host import DockerHost
from tests.plugins.left_out import require_part

VERSIONS = {"traefik/whoami": ("1.0", 200), "shop:1.1": ("1.1", 200), "shop:1.2": ("1.2", 500)}


def make_rollout_images(docker: DockerHost) -> None:
    docker.build_image("traefik:v3.6", require_part("Traefik"), 'ENTRYPOINT ["/traefik"]')
    for name, (version, status) in VERSIONS.items():
        environment = f"ENV VERSION={version} STATUS={status}"
        docker.build_image(name, Path(__file__).with_name("shop.py"), environment, "STOPSIGNAL SIGKILL", 'CMD ["python3", "/shop.py"]')
