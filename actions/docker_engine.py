"""The Docker Engine for actions, which raise ActionError."""

from __future__ import annotations

from actions.base import ActionError, ActionTimeout
from agent.toolkit.clients.docker_client import DockerClient, DockerError


class DockerEngine(DockerClient):
    """Raises ActionTimeout at a deadline, and ActionError for any other failure."""

    def explain(self, error: DockerError) -> ActionError:
        return (ActionTimeout if error.is_timeout else ActionError)(str(error))
