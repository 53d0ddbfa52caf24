"""Replaces a Compose project's Postgres with a failover group, and the group with a single server. Every step can be repeated."""

from __future__ import annotations

import contextlib
import json
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path, PurePosixPath

from agent.setup.compose.command import DockerError, run_compose, run_docker
from agent.setup.compose.group import NETWORK, Adoption
from agent.setup.compose.inspection import AdoptionRefused, Container
from agent.setup.compose.override import PROGRAMS_PREFIX, SIDECAR
from agent.setup.compose.project import Project
from agent.setup.compose.stack import StackFiles
from agent.setup.compose.volumes import create_lasting_volumes, docker_source, existing_volumes, original_mount
from agent.toolkit.polling import Polling

STOP_TIMEOUT_S = 300
BUILD_TIMEOUT_S = 1800.0
WRITES_TIMEOUT_S = 120.0
POLL_INTERVAL_S = 0.5


def rehearse(project: Project, adoption: Adoption, files: StackFiles) -> None:
    """Build the images, and test whether a member could start. The server and its data are not touched. Raises QuorateError."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        files.write_build_context(directory / "image")  # a stack that keeps its old files must also keep its build context
        (directory / "rehearsal.yaml").write_text(files.rehearsal)
        (directory / "context.yaml").write_text(json.dumps({"services": {SIDECAR: {"build": {"context": f"{name}/image"}}}}), "utf-8")
        options = (*project.files.original_options, "-f", f"{name}/rehearsal.yaml", "-f", f"{name}/context.yaml")
        try:
            run_compose(options, "run", "--rm", "--no-deps", "-T", SIDECAR, "--version", timeout_s=BUILD_TIMEOUT_S)  # fills the volume
        except DockerError as error:
            raise AdoptionRefused(f"cannot build quorate's image: {error}. The database was not changed") from None
        try:
            run_compose(options, "run", "--rm", "--no-deps", "-T", adoption.members[0], timeout_s=BUILD_TIMEOUT_S)
        except DockerError as error:
            raise AdoptionRefused(f"a member would not start: {error}. The database was not changed") from None


def remove_sidecars(project: Project, adoption: Adoption) -> None:
    """Remove the additional containers of a group that has sidecars, which stops its servers cleanly."""
    _remove(project, adoption.retired_services)


def start_group(project: Project, adoption: Adoption, report: Callable[[str], None]) -> None:
    """Stop the original server, move its data, and start the group. Raises DockerError unless it then accepts writes."""
    create_lasting_volumes(project, adoption)
    _up(project, *adoption.servers, SIDECAR)
    _up(project, "--no-start", *adoption.members)
    report(f"restarting {adoption.service} as a group")
    _stop(project, (adoption.service,))
    _run_on_data(project, adoption, "adopt", f"{adoption.uid}:{adoption.gid}")
    _up(project, *adoption.members)
    _up(project, adoption.service)
    _wait_for_writes(project, adoption)


def recent_log(project: Project, adoption: Adoption) -> str:
    """Return the end of the first member's log, or an empty string."""
    with contextlib.suppress(DockerError):
        return run_compose(project.files.combined_options, "logs", "--no-color", "--tail", "15", adoption.members[0]).rstrip()
    return ""


def stop_group(project: Project, adoption: Adoption, report: Callable[[str], None]) -> None:
    """Stop all but the first member, which is then the primary, so that the original volume has all data. Raises QuorateError."""
    options = project.files.combined_options
    first, second = adoption.members
    if not _second_has_data(project, adoption):  # the group may be unable to start, and nothing can be lost
        _stop(project, (second,))
        return
    agent = Container(options, SIDECAR, adoption.superuser)
    status = json.loads(agent.run("quorate", "status", adoption.group, "--output", "json"))
    if status["leader"] != first:
        report(f"switching over to {first}, which has the original volume")
        switchover = ("quorate", "switchover", adoption.group, "--to", first, "--yes")
        run_compose(options, "exec", "-T", SIDECAR, *switchover, timeout_s=STOP_TIMEOUT_S)
    if not status["paused"]:
        agent.run("quorate", "pause", adoption.group, "--yes", "--reason", "the group is being removed")
    report(f"stopping {adoption.service} and {second}")
    _stop(project, (adoption.service, second))
    if Container(options, first, adoption.superuser, adoption.port).sql("SELECT pg_is_in_recovery()") != "f":
        restart = f"{project.files.command_text} up -d"
        raise AdoptionRefused(f"{first} is not the primary. Run `{restart}` and `quorate resume {adoption.group}`, then try again")


def release_data(project: Project, adoption: Adoption) -> None:
    """Remove what is left of the group, and put the first member's data where the image expects it."""
    for services in (adoption.members, (SIDECAR, *adoption.servers)):
        _remove(project, services)
    _run_on_data(project, adoption, "release")


def start_original(project: Project, adoption: Adoption) -> None:
    """Start the original service and then the sidecar, and wait until the server accepts writes. Raises DockerError."""
    _up(project, adoption.service)
    _wait_for_writes(project, adoption)
    _up(project, SIDECAR)
    with contextlib.suppress(DockerError):  # an unused network does no harm
        run_docker("network", "rm", f"{project.name}_{NETWORK}")


def remove_unused_programs(project: Project) -> None:
    """Delete the volumes with quorate's programs that no container uses. Docker fills such a volume again when it is needed."""
    prefix = f"{project.name}_{PROGRAMS_PREFIX}"
    with contextlib.suppress(DockerError):
        if unused := [
            name for name in run_docker("volume", "ls", "--quiet", "--filter", "dangling=true").split() if name.startswith(prefix)
        ]:
            run_docker("volume", "rm", *unused)


def _containers(project: Project, services: Iterable[str]) -> list[str]:
    """Return the containers of these services, even if the current files no longer have them."""
    label = "--filter=label=com.docker.compose"
    command = ("ps", "--all", "--quiet", f"{label}.project={project.name}", f"{label}.oneoff=False")
    return [line for name in services for line in run_docker(*command, f"{label}.service={name}").split()]


def _stop(project: Project, services: Iterable[str]) -> list[str]:
    """Stop the containers of these services, and return them."""
    if containers := _containers(project, services):
        run_docker("stop", "-t", str(STOP_TIMEOUT_S), *containers, timeout_s=2 * STOP_TIMEOUT_S)
    return containers


def _remove(project: Project, services: Iterable[str]) -> None:
    if containers := _stop(project, services):
        run_docker("rm", *containers)


def _up(project: Project, *services: str) -> None:
    run_compose(project.files.combined_options, "up", "--detach", "--no-deps", *services, timeout_s=BUILD_TIMEOUT_S)


def _wait_for_writes(project: Project, adoption: Adoption) -> None:
    container = Container(project.files.combined_options, adoption.service, adoption.superuser, adoption.port)
    reason = ""
    for _ in Polling(WRITES_TIMEOUT_S, POLL_INTERVAL_S):
        try:
            container.sql("SELECT pg_current_xact_id()")
        except DockerError as error:
            reason = str(error)
        else:
            return
    raise DockerError(f"{adoption.service} accepts no writes after {WRITES_TIMEOUT_S:g} s: {reason}")


def _second_has_data(project: Project, adoption: Adoption) -> bool:
    volume = f"{project.name}_{adoption.members[1]}-data"
    if volume not in existing_volumes(project, adoption):
        return False
    control_file = PurePosixPath("/data", adoption.relative_dir, "main/global/pg_control")
    return _run_with(project, volume, "sh", "-c", '[ ! -e "$1" ] || echo found', "-", str(control_file)).strip() != ""


def _run_on_data(project: Project, adoption: Adoption, *arguments: str) -> None:
    """Run a command of quorate-container on the original data directory."""
    source = docker_source(project, original_mount(project, adoption))
    _run_with(project, source, "quorate-container", *arguments, str(PurePosixPath("/data", adoption.relative_dir)))


def _run_with(project: Project, source: str, program: str, *arguments: str) -> str:
    """Run a program as root in the sidecar's image, with this volume or directory at /data."""
    options = project.files.combined_options
    image = json.loads(run_compose(options, "config", "--format", "json"))["services"][SIDECAR]["image"]
    if not run_docker("images", "--quiet", image).strip():
        run_compose(options, "build", "--quiet", SIDECAR, timeout_s=BUILD_TIMEOUT_S)
    isolation = ("--rm", "--network", "none", "--no-healthcheck", "--user", "root", "--security-opt", "label=disable")
    return run_docker(
        "run", *isolation, "--volume", f"{source}:/data", "--entrypoint", program, image, *arguments, timeout_s=STOP_TIMEOUT_S
    )
