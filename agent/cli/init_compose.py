"""The part of `quorate init` for a Compose project: monitoring, and adding or removing failover for its Postgres."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from agent.cli.options import echo, echo_stderr
from agent.setup.assembly import read_answers
from agent.setup.compose import adoption as adopting
from agent.setup.compose.catalogue import draft_checks
from agent.setup.compose.draft import StackDraft, docker_checks, read_checks
from agent.setup.compose.group import ROLES, Adoption
from agent.setup.compose.override import SIDECAR
from agent.setup.compose.project import Project
from agent.setup.compose.stack import ADOPTION_FILE, StackFiles, assemble, read_adoption, write_adoption
from agent.setup.import_result import Keys, Remark
from agent.toolkit.errors import UsageError
from agent.toolkit.text import clean

NOTHING_CHANGED = "Nothing was changed. To proceed, repeat the command with --apply"


def init_stack(
    project: Project,
    output: Path | None,
    answers_file: Path | None,
    failover: str | None,
    *,
    no_failover: bool,
    apply: bool,
    coordinator: str | None = None,
    docker_socket: bool = False,
) -> None:
    """Write the files for the project. Raises QuorateError."""
    if failover is not None and no_failover:
        raise UsageError("--failover cannot be combined with --no-failover")
    output = (output or project.files.directory / "quorate" / "quorate.yaml").absolute()
    answers = {} if answers_file is None else read_answers(answers_file)
    draft = draft_checks(project, read_checks(output), docker_socket=docker_socket)
    adoption = read_adoption(output)
    if project.mismatch and (adoption is not None or failover is not None):
        raise UsageError(f"{project.mismatch}, so starting it with other files could change its services; name the same files with --from")
    if coordinator is not None and adoption is None and failover is None:
        raise UsageError("--coordinator applies to a Compose project only with --failover")
    if adoption is not None and coordinator not in (None, adoption.coordinator):
        raise UsageError(f"--coordinator: the group {adoption.group} uses {adoption.coordinator}; remove it first with --no-failover")
    if no_failover:
        if adoption is None:
            raise UsageError(f"--no-failover: the project has no failover group ({output.with_name(ADOPTION_FILE)} does not exist)")
        _remove_group(project, assemble(project, draft, output, answers, None, adoption), output, adoption, apply=apply)
    elif adoption is not None and adoption.is_leaving:
        raise UsageError(f"the removal of the group {adoption.group} was interrupted; repeat the command with --no-failover --apply")
    elif adoption is not None and failover not in (None, adoption.service):
        raise UsageError(f"--failover: the project already has a failover group for {adoption.service}, and can have only one")
    elif adoption is None and failover is not None:
        _add_group(project, draft, output, answers, failover, coordinator or "consul", apply=apply)
    else:
        _monitor(project, draft, assemble(project, draft, output, answers, adoption), has_group=adoption is not None)


def _monitor(project: Project, draft: StackDraft, files: StackFiles, *, has_group: bool) -> None:
    _print_remarks(draft.remarks)
    if project.mismatch:
        echo_stderr(f"warning: {project.mismatch}, so the checks may not match its services")
    if files.uses_docker_socket:
        names = ", ".join(docker_checks(files.texts[files.output]))
        echo_stderr(f"warning: the sidecar mounts Docker's socket, and can therefore control this host. These checks need it: {names}")
    _write(files)
    echo("checks: " + ", ".join(f"{name} ({check['type']})" for name, check in draft.checks.items()))
    echo(f"\nIn {project.files.directory}, run: {project.files.command_text} up -d{'' if has_group else f' {SIDECAR}'}")
    echo(f"Then open http://localhost:{files.port}. Sign in with any name, and the token in {files.directory / 'secrets' / 'read.token'}")


def _print_remarks(remarks: Iterable[Remark]) -> None:
    for remark in remarks:
        echo_stderr(clean(f"{'warning: ' if remark.is_warning else ''}{remark.setting}: {remark.sentence}", 1000))


def _write(files: StackFiles) -> None:
    for line in files.write():
        echo(line)


def _add_group(project: Project, draft: StackDraft, output: Path, answers: Keys, service: str, coordinator: str, *, apply: bool) -> None:
    _print_remarks(remark for remark in project.remarks if remark.is_warning)
    inspection = adopting.inspect(project, service, coordinator)
    adoption = inspection.adoption
    files = assemble(project, draft, output, answers, adoption)
    first, second = adoption.members
    echo(f"{service} can become a failover group:")
    echo(f"  {service} becomes a proxy with the same name and ports, so applications need no change.")
    echo(f"  {first} takes over its volume, where the data moves to {adoption.data_dir}.")
    echo(f"  {second} is a copy, which needs another {inspection.size}.")
    echo("  Commits wait for the standby (durability: sync), so a failover loses no committed row.")
    echo("  All containers run on this host. The group survives the loss of a container, but not of the host or its disk.")
    if not apply:
        echo(NOTHING_CHANGED)
        return
    for line in files.write_secrets():
        echo(line)
    for line in adopting.prepare(project, inspection, {key: files.secrets[f"{key}.password"] for key in ROLES}):
        echo(line)
    write_adoption(output, adoption)
    _write(files)
    echo(f"\nTake a backup. Then restart the database once, in {project.files.directory}: {project.files.command_text} up -d")


def _remove_group(project: Project, files: StackFiles, output: Path, adoption: Adoption, *, apply: bool) -> None:
    if not apply:
        echo(f"The group {adoption.group} would be stopped, and {adoption.service} would start as a single server with all its data.")
        echo(NOTHING_CHANGED)
        return
    if not adoption.is_leaving:
        if adopting.has_started(project, adoption):
            adopting.stop_group(project, adoption, echo_stderr)
        write_adoption(output, replace(adoption, is_leaving=True))
    if adopting.has_started(project, adoption) and adoption.mover in adopting.service_names(project):
        adopting.release_data(project, adoption)
    _write(files)
    output.with_name(ADOPTION_FILE).unlink()
    adopting.start_original(project, adoption)
    echo(f"{adoption.service} is a single server again, and accepts writes")
    if volumes := adopting.existing_volumes(project, adoption):
        echo(f"To delete the standby's copy and the group's state, run: docker volume rm {' '.join(volumes)}")
