"""The part of `quorate init` for a Compose project: monitoring, and adding or removing failover for its Postgres."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from agent.cli.options import echo, echo_stderr
from agent.setup.assembly import read_answers
from agent.setup.compose import transitions
from agent.setup.compose.adoption import prepare, reset_roles
from agent.setup.compose.catalogue import draft_checks
from agent.setup.compose.command import DockerError
from agent.setup.compose.draft import StackDraft, docker_checks, read_checks
from agent.setup.compose.group import ROLES, Adoption
from agent.setup.compose.inspection import Inspection, inspect, inspect_older_group
from agent.setup.compose.override import SIDECAR
from agent.setup.compose.project import Project
from agent.setup.compose.stack import ADOPTION_FILE, StackFiles, assemble, read_adoption, write_adoption
from agent.setup.compose.volumes import create_lasting_volumes, existing_volumes
from agent.setup.import_result import Keys, Remark
from agent.toolkit.errors import QuorateError, UsageError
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
    _require_valid_options(project, adoption, failover, coordinator)
    if no_failover:
        if adoption is None:
            raise UsageError(f"--no-failover: the project has no failover group ({output.with_name(ADOPTION_FILE)} does not exist)")
        if adoption.has_sidecars:
            raise UsageError(f"the members of {adoption.group} have sidecars; convert it first (docs/compose.md#convert-an-older-group)")
        _remove_group(project, assemble(project, draft, output, answers, None, adoption), output, adoption, apply=apply)
    elif adoption is not None:
        _update_group(project, draft, output, answers, adoption, apply=apply)
    elif failover is not None:
        _add_group(project, draft, output, answers, failover, coordinator or "consul", apply=apply)
    else:
        _monitor(project, draft, assemble(project, draft, output, answers, None), has_group=False)


def _require_valid_options(project: Project, adoption: Adoption | None, failover: str | None, coordinator: str | None) -> None:
    if project.mismatch and (adoption is not None or failover is not None):
        raise UsageError(f"{project.mismatch}, so starting it with other files could change its services; name the same files with --from")
    if coordinator is not None and adoption is None and failover is None:
        raise UsageError("--coordinator applies to a Compose project only with --failover")
    if adoption is not None and coordinator not in (None, adoption.coordinator):
        raise UsageError(f"--coordinator: the group {adoption.group} uses {adoption.coordinator}; remove it first with --no-failover")
    if adoption is not None and failover not in (None, adoption.service):
        raise UsageError(f"--failover: the project already has a failover group for {adoption.service}, and can have only one")


def _update_group(project: Project, draft: StackDraft, output: Path, answers: Keys, adoption: Adoption, *, apply: bool) -> None:
    if adoption.is_leaving:
        raise UsageError(f"the removal of the group {adoption.group} was interrupted; repeat the command with --no-failover --apply")
    if adoption.is_joining and not apply:
        raise UsageError(f"the start of the group {adoption.group} was interrupted; repeat the command with --apply")
    if adoption.has_sidecars:
        _convert_group(project, draft, output, answers, adoption, apply=apply)
    elif adoption.is_joining:
        _start_group(project, assemble(project, draft, output, answers, adoption), adoption)
    else:
        files = assemble(project, draft, output, answers, adoption)
        create_lasting_volumes(project, adoption)
        transitions.remove_unused_programs(project)
        if apply:
            reset_roles(project, adoption, _passwords(files))
            echo(f"set the passwords and privileges of the roles {', '.join(ROLES.values())}")
        _monitor(project, draft, files, has_group=True)


def _passwords(files: StackFiles) -> dict[str, str]:
    return {key: files.secrets[f"{key}.password"] for key in ROLES}


def _monitor(project: Project, draft: StackDraft, files: StackFiles, *, has_group: bool) -> None:
    _print_remarks(draft.remarks)
    if project.mismatch:
        echo_stderr(f"warning: {project.mismatch}, so the checks may not match its services")
    _warn_of_socket(files)
    _write(files)
    echo("checks: " + ", ".join(f"{name} ({check['type']})" for name, check in draft.checks.items()))
    echo(f"\nIn {project.files.directory}, run: {project.files.command_text} up -d{'' if has_group else f' {SIDECAR}'}")
    echo(f"Then open http://localhost:{files.port}. Sign in with any name, and the token in {files.directory / 'secrets' / 'read.token'}")


def _warn_of_socket(files: StackFiles) -> None:
    if files.uses_docker_socket:
        names = ", ".join(docker_checks(files.texts[files.output]))
        echo_stderr(f"warning: the sidecar mounts Docker's socket, and can therefore control this host. These checks need it: {names}")


def _print_remarks(remarks: Iterable[Remark]) -> None:
    for remark in remarks:
        echo_stderr(clean(f"{'warning: ' if remark.is_warning else ''}{remark.setting}: {remark.sentence}", 1000))


def _write(files: StackFiles) -> None:
    for line in files.write():
        echo(line)


def _add_group(project: Project, draft: StackDraft, output: Path, answers: Keys, service: str, coordinator: str, *, apply: bool) -> None:
    _print_remarks(remark for remark in project.remarks if remark.is_warning)
    inspection = inspect(project, service, coordinator)
    adoption = inspection.adoption
    files = assemble(project, draft, output, answers, adoption)
    _warn_of_socket(files)
    _print_plan(inspection)
    if not apply:
        echo(NOTHING_CHANGED)
        return
    _rehearse(project, files, adoption)
    for line in prepare(project, inspection, _passwords(files)):
        echo(line)
    try:
        _start_group(project, files, adoption)
    except DockerError as error:
        echo_stderr(f"the group has not started: {error}\n{transitions.recent_log(project, adoption)}\nreturning to the single server")
        _remove_group(project, assemble(project, draft, output, answers, None, adoption), output, adoption, apply=True)
        raise QuorateError(f"{service} could not become a failover group") from None


def _print_plan(inspection: Inspection) -> None:
    adoption = inspection.adoption
    service = adoption.service
    first, second = adoption.members
    echo(f"{service} can become a failover group. That restarts the database once, so take a backup first.")
    echo(f"  {service} becomes a proxy with the same name and ports. Postgres then sees its address as that of every client.")
    echo(f"  {first} takes over its volume, where the data moves to {adoption.data_dir}.")
    echo(f"  {second} is a copy, which needs another {inspection.size}.")
    echo(f"  Both get the image, command, variables and limits of {service}, and each needs up to 150 MB of memory for its agent.")
    echo("  Commits wait for the standby (durability: sync), so a failover loses no committed row.")
    if adoption.kept_slots:
        echo(f"  These replication slots are kept on both members: {', '.join(adoption.kept_slots)}.")
    if inspection.logical_slots:
        echo(f"  A failover loses these logical slots (see docs/postgres.md#logical-replication): {', '.join(inspection.logical_slots)}.")
    if inspection.has_unreadable_archive:
        echo("  Set restore_command too. Without it, a failover can leave a gap in the WAL archive, or archive a file twice.")
    echo("  All containers run on this host. The group survives the loss of a container, but not of the host or its disk.")


def _convert_group(project: Project, draft: StackDraft, output: Path, answers: Keys, older: Adoption, *, apply: bool) -> None:
    echo(f"The members of {older.group} have sidecars, which Docker may not start after a reboot. A conversion replaces them:")
    echo(f"  {' and '.join(older.members)} keep their data, and each runs its own agent. That restarts the database once.")
    echo(f"  The `command` of {older.service} takes effect again.")
    if not apply:
        echo(NOTHING_CHANGED)
        return
    adoption = inspect_older_group(project, older)
    files = assemble(project, draft, output, answers, adoption)
    _rehearse(project, files, adoption)
    try:
        _start_group(project, files, adoption)
    except DockerError as error:
        echo_stderr(transitions.recent_log(project, adoption))
        raise QuorateError(f"the group has not started: {error}. Correct the cause, and repeat this command") from None


def _rehearse(project: Project, files: StackFiles, adoption: Adoption) -> None:
    for line in files.write_secrets():
        echo(line)
    echo_stderr("building quorate's image, and testing whether a member can start")
    transitions.rehearse(project, adoption, files)


def _start_group(project: Project, files: StackFiles, adoption: Adoption) -> None:
    write_adoption(files.output, adoption)
    try:
        transitions.remove_sidecars(project, adoption)
        _write(files)
        transitions.start_group(project, adoption, echo_stderr)
    except KeyboardInterrupt:
        echo_stderr(f"interrupted; {adoption.service} may be stopped until you repeat this command")
        raise
    write_adoption(files.output, replace(adoption, is_joining=False))
    echo(f"{adoption.service} is a failover group, and accepts writes. It can fail over once this command reports it healthy:")
    echo(f"{project.files.command_text} exec {SIDECAR} quorate status {adoption.group}")


def _remove_group(project: Project, files: StackFiles, output: Path, adoption: Adoption, *, apply: bool) -> None:
    if not apply:
        echo(f"The group {adoption.group} would be stopped, and {adoption.service} would start as a single server with all its data.")
        echo(NOTHING_CHANGED)
        return
    if not adoption.is_leaving:
        transitions.stop_group(project, adoption, echo_stderr)
        write_adoption(output, replace(adoption, is_leaving=True))
    if project.files.override.exists():
        transitions.release_data(project, adoption)
    _write(files)
    transitions.start_original(project, adoption)
    output.with_name(ADOPTION_FILE).unlink()
    transitions.remove_unused_programs(project)
    echo(f"{adoption.service} is a single server again, and accepts writes")
    if volumes := existing_volumes(project, adoption):
        echo(f"To delete the standby's copy and the group's state, run: docker volume rm {' '.join(volumes)}")
