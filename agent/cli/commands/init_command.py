"""Initial setup: `quorate init` writes the first quorate.yaml, and `quorate create` initialises the first database."""

from __future__ import annotations

import os
import pwd
import socket
import sys
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated
lazy import asyncio

import typer

from agent.cli.commands.coordinator_commands import Coordinator
from agent.cli.defaults import DEFAULT_FILE
from agent.cli.options import ConfigOption, GroupArgument, NodeOption, echo, echo_stderr, load_configuration, local_node, require_known
from agent.cli.restore_options import BackupOption, RepoOption, TargetOption, TimelineOption, target_of
from agent.configuration.engine_section import seen_from
from agent.configuration.loader import parse
from agent.toolkit.decoding import decode
from agent.toolkit.errors import ConfigurationError, UsageError
from agent.toolkit.text import clean
lazy from agent.cli.init_compose import init_stack
lazy from agent.node.ownership import foreign_groups
lazy from agent.setup import assembly, coordinator_access, detect_postgres, first_postgres, postgres_roles
lazy from agent.setup.assembly import InitOptions, Server
lazy from agent.setup.atomic_files import set_owner, write_atomically, write_if_changed
lazy from agent.setup.compose.project import Project, read_project
lazy from agent.setup.consul_server import consul_configuration, consul_policy
lazy from agent.setup.coordinator import CoordinatorOptions, node_addresses, server_addresses
lazy from agent.setup.detect_postgres import RunningPostgres
lazy from agent.setup.draft import Draft, as_list
lazy from agent.setup.etcd_server import etcd_environment_file, etcd_policy
lazy from agent.setup.from_backup import Request
lazy from agent.setup.from_backup import create as create_postgres
lazy from agent.setup.import_result import to_name
lazy from agent.setup.own_files import ignore_secrets, require_replaceable
lazy from agent.setup.redis_from_backup import create as create_redis
lazy from agent.setup.render import render_configuration
lazy from agent.setup.sources import Source, describes_other_hosts, identify
lazy from agent.toolkit.clock import SystemClock

app = typer.Typer()

EXIT_INCOMPLETE = 1
STACK_OPTIONS = "--monitor, --docker-socket, --failover, --no-failover, --project-name and --env-file"
FROM_HELP = (
    "Import patroni.yml, keepalived.conf, sentinel.conf, repmgr.conf, compose.yaml or .env. For another name, write FORMAT:FILE, "
    "as in patroni:pg1.yml. Repeatable."
)
ADDRESS_HELP = "Address at which other hosts reach this one."
DATA_DIR_HELP = "Select the local PostgreSQL by data directory."
WITNESS_HELP = "Add a witness, which only votes. Repeatable."
CONSUL_HELP = "URL of a Consul server or agent. Repeatable."
CONSUL_CONFIG_HELP = "Also write a configuration for Consul servers on these hosts, and their CA."
CONSUL_POLICY_HELP = "Also write the Consul ACL policy for quorate's token."
COORDINATOR_HELP = "The coordinator to use (default: that of the other options or the imported files, or else consul)."
ETCD_HELP = "Client URL of an etcd server. Repeat it for each server."
ETCD_CONFIG_HELP = "Also write NODE.env, the configuration of an etcd server, for each of these hosts, and their CA."
ETCD_POLICY_HELP = "Also write a script that creates quorate's etcd user, with access to its keys only."
REPLACE_SENTINEL_HELP = "Let quorate fail over the Redis that Sentinel manages, and answer Sentinel's clients."
OUTPUT_HELP = f"File to write, with the secrets beside it (default: {DEFAULT_FILE}, or quorate/quorate.yaml beside a Compose file)."
MONITOR_HELP = "Monitor the Compose file's services from a sidecar, even if its variables describe a group on other hosts."
DOCKER_SOCKET_HELP = (
    "Also check the Compose file's containers for crash loops and missing replicas. The sidecar then mounts Docker's socket."
)
FAILOVER_HELP = "Turn this Postgres service of the Compose file into a failover group."
NO_FAILOVER_HELP = "Return the Compose file's failover group to a single server."
PROJECT_NAME_HELP = "The Compose project's name, as for docker compose."
ENV_FILE_HELP = "An environment file of the Compose project, as for docker compose. Repeatable."
APPLY_HELP = "Create the roles and pg_hba.conf entries in the local PostgreSQL, or add, convert or remove a Compose project's group."
CLIENT_HELP = "The connection that applications use: a libpq connection string, a Redis HOST[:PORT], or a service's URL."
CLIENT_PASSWORD_HELP = "File with the password for --client."  # noqa: S105 - a help text
COMMAND_HELP = "A command that creates the cluster in $PGDATA in place of initdb, such as the entry point of a container image."
ANSWERS_HELP = "A partial quorate.yaml. Its values override detected values."


@dataclass(frozen=True, slots=True)
class CoordinatorFiles:
    """Where to write the files for the coordinator's servers. None means that one is not wanted."""

    consul_config: Path | None
    consul_policy: Path | None
    etcd_config: Path | None
    etcd_policy: Path | None

    def existing_server_files(self) -> list[Path] | None:
        """Return the servers' files that an earlier run may have left, or None if none is wanted."""
        if self.etcd_config is not None:
            return [*self.etcd_config.glob("*.env")]
        return None if self.consul_config is None else [self.consul_config]


@app.command()
def init(
    context: typer.Context,
    sources: Annotated[list[Path] | None, typer.Option("--from", metavar="FILE", help=FROM_HELP)] = None,
    answers: Annotated[Path | None, typer.Option("--answers", metavar="FILE", help=ANSWERS_HELP)] = None,
    output: Annotated[Path | None, typer.Option("--output", "-o", metavar="FILE", help=OUTPUT_HELP, show_default=False)] = None,
    node: Annotated[str | None, typer.Option("--node", metavar="NAME", help="This node's name (default: the host name).")] = None,
    address: Annotated[str | None, typer.Option("--address", metavar="ADDRESS", help=ADDRESS_HELP)] = None,
    data_dir: Annotated[Path | None, typer.Option("--data-dir", metavar="DIRECTORY", help=DATA_DIR_HELP)] = None,
    port: Annotated[int | None, typer.Option("--port", metavar="PORT", help="Select the local server by port.")] = None,
    members: Annotated[list[str] | None, typer.Option("--member", metavar="NAME=ADDRESS", help="Add a database host. Repeatable.")] = None,
    witnesses: Annotated[list[str] | None, typer.Option("--witness", metavar="NAME=ADDRESS", help=WITNESS_HELP)] = None,
    coordinator: Annotated[Coordinator | None, typer.Option("--coordinator", help=COORDINATOR_HELP, show_default=False)] = None,
    consul: Annotated[list[str] | None, typer.Option("--consul", metavar="URL", envvar="CONSUL_HTTP_ADDR", help=CONSUL_HELP)] = None,
    consul_config: Annotated[Path | None, typer.Option("--consul-config", metavar="FILE", help=CONSUL_CONFIG_HELP)] = None,
    consul_policy: Annotated[Path | None, typer.Option("--consul-policy", metavar="FILE", help=CONSUL_POLICY_HELP)] = None,
    etcd: Annotated[list[str] | None, typer.Option("--etcd", metavar="URL", help=ETCD_HELP)] = None,
    etcd_config: Annotated[Path | None, typer.Option("--etcd-config", metavar="DIRECTORY", help=ETCD_CONFIG_HELP)] = None,
    etcd_policy: Annotated[Path | None, typer.Option("--etcd-policy", metavar="FILE", help=ETCD_POLICY_HELP)] = None,
    vip: Annotated[str | None, typer.Option("--vip", metavar="ADDRESS/PREFIX", help="Virtual IP address to assign to the primary.")] = None,
    client: Annotated[str | None, typer.Option("--client", metavar="CONNECTION", help=CLIENT_HELP)] = None,
    client_password: Annotated[Path | None, typer.Option("--client-password-file", metavar="FILE", help=CLIENT_PASSWORD_HELP)] = None,
    failover: Annotated[str | None, typer.Option("--failover", metavar="SERVICE", help=FAILOVER_HELP)] = None,
    project_name: Annotated[str | None, typer.Option("--project-name", metavar="NAME", help=PROJECT_NAME_HELP)] = None,
    env_files: Annotated[list[Path] | None, typer.Option("--env-file", metavar="FILE", help=ENV_FILE_HELP)] = None,
    *,
    no_failover: Annotated[bool, typer.Option("--no-failover", help=NO_FAILOVER_HELP)] = False,
    monitor: Annotated[bool, typer.Option("--monitor", help=MONITOR_HELP)] = False,
    docker_socket: Annotated[bool, typer.Option("--docker-socket", help=DOCKER_SOCKET_HELP)] = False,
    replace_sentinel: Annotated[bool, typer.Option("--replace-sentinel", help=REPLACE_SENTINEL_HELP)] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not prompt.")] = False,
    apply: Annotated[bool, typer.Option("--apply", help=APPLY_HELP)] = False,
) -> int:
    """Generate the initial quorate.yaml.

    Detects the local server or imports another tool's configuration, and prompts for the rest. Run it on the primary's host. It replaces
    only files that it has written, and keeps a backup. A second run changes no password, CA or prefix. For Compose files, it writes
    checks for all services and an override file with a sidecar.

    Example: quorate init --member pg2=192.0.2.12 --member pg3=192.0.2.13 --vip 192.0.2.100/24 --apply
    """
    has_etcd_options = any((etcd, etcd_config, etcd_policy))
    kind = _selected_coordinator(context, coordinator, (consul_config, consul_policy), has_etcd_options=has_etcd_options)
    host_options = (node, address, data_dir, port, members, witnesses, consul_config, consul_policy, vip, replace_sentinel, client)
    is_requested = any((monitor, docker_socket, no_failover, failover is not None, project_name, env_files))
    files = identify(sources or ())
    if _is_for_stack(files, is_requested=is_requested, has_host_options=has_etcd_options or any(host_options)):
        stack = read_project([file.path for file in files], env_files or [], project_name or "")
        return _init_stack(stack, output, answers, failover, coordinator, no_failover=no_failover, apply=apply, docker_socket=docker_socket)
    options = assembly.InitOptions(
        node=node or _default_node(),
        address=address,
        data_dir=data_dir,
        port=port,
        sources=tuple(sources or ()),
        answers=answers,
        members=tuple(members or ()),
        witnesses=tuple(witnesses or ()),
        coordinator=CoordinatorOptions(kind, tuple(consul or ()), tuple(etcd or ()), etcd_config is not None, etcd_policy is not None),
        vip=vip,
        client=assembly.ClientOptions(client, client_password),
        replaces_sentinel=replace_sentinel,
    )
    paths = CoordinatorFiles(consul_config, consul_policy, etcd_config, etcd_policy)
    return _init_hosts(options, output or DEFAULT_FILE, paths, yes=yes, apply=apply)


@app.command()
def create(
    group: GroupArgument,
    command: Annotated[list[str] | None, typer.Argument(metavar="[-- COMMAND...]", help=COMMAND_HELP, show_default=False)] = None,
    config: ConfigOption = DEFAULT_FILE,
    node: NodeOption = None,
    *,
    from_backup: Annotated[
        bool, typer.Option("--from-backup", help="Restore the group's backup instead of creating an empty database.")
    ] = False,
    is_copy: Annotated[
        bool, typer.Option("--copy", help="With --from-backup: make a copy for staging or a rehearsal, which only reads the backups.")
    ] = False,
    to: TargetOption = None,
    repo: RepoOption = None,
    timeline: TimelineOption = None,
    backup: BackupOption = None,
) -> None:
    """Initialise the database of a new PostgreSQL group.

    Also creates quorate's roles. Run it as the database's user. It is safe to run on every member before each start of the agent, as in a
    sidecar. Only the first member creates a database, and only if the group was never bootstrapped and all other agents report that they
    have no data.

    After the loss of all hosts, run it with --from-backup on the first member. Without --to, everything in the WAL archive is restored.
    For Redis, run it on one member before its agent is started, to restore a snapshot. While the original group is alive, add --copy.

    Example: quorate create pg-main
    """
    if not from_backup and (is_copy or any(option is not None for option in (to, repo, timeline, backup))):
        raise UsageError("--copy, --to, --repo, --timeline and --backup apply only with --from-backup")
    if from_backup and command:
        raise UsageError("--from-backup cannot be combined with a command")
    configuration = load_configuration(config)
    require_known("group", group, configuration.groups)
    name = local_node(configuration, node)
    if not from_backup:
        echo(asyncio.run(first_postgres.create(seen_from(configuration, name), group, name, echo_stderr, command or ())))
        return
    create = create_redis if configuration.groups[group].engine == "redis" else create_postgres
    request = Request(target_of(to, configuration.groups[group].engine), repo, timeline, backup, is_copy)
    for line in asyncio.run(create(seen_from(configuration, name), group, name, request, echo_stderr)).splitlines():
        echo(line)


def _default_node() -> str:
    return to_name(os.environ.get("QUORATE_NODE") or socket.gethostname().partition(".")[0])


def _selected_coordinator(
    context: typer.Context, named: Coordinator | None, consul_files: tuple[Path | None, ...], *, has_etcd_options: bool
) -> str | None:
    """Return the coordinator that the options name or imply, if any. CONSUL_HTTP_ADDR implies none."""
    url_source = context.get_parameter_source("consul")
    has_consul_options = any(consul_files) or (url_source is not None and url_source.name == "COMMANDLINE")
    kinds = {named, Coordinator.CONSUL if has_consul_options else None, Coordinator.ETCD if has_etcd_options else None}
    if kinds >= {*Coordinator}:
        raise UsageError("the options for Consul cannot be combined with those for etcd")
    return next((kind.value for kind in kinds if kind is not None), None)


def _init_stack(
    project: Project, output: Path | None, answers: Path | None, failover: str | None, coordinator: Coordinator | None, **flags: bool
) -> int:
    init_stack(project, output, answers, failover, coordinator=coordinator and coordinator.value, **flags)
    return 0


def _init_hosts(options: InitOptions, output: Path, paths: CoordinatorFiles, *, yes: bool, apply: bool) -> int:
    """Write the configuration for agents on hosts, and return the exit code."""
    draft, server = assembly.discover(options)
    if not yes and sys.stdin.isatty():
        options = _prompt_for_options(draft, options)
    directory = output.absolute().parent
    previous = assembly.read_previous(output)
    assembly.complete(draft, options, directory, previous)
    coordinator_access.require_same_installation(draft, output.absolute(), previous)
    coordinator_access.add_prefix(draft, directory, previous)
    has_tls = coordinator_access.add_certificates(draft, directory, previous, paths.existing_server_files())
    _print_remarks(draft)
    server_files = _coordinator_files(draft, paths, has_tls=has_tls)  # any error here must be raised before a file is written
    require_replaceable((output, *server_files))
    is_complete = _write(draft, output, _agent_uid(draft, server))
    for file, text in server_files.items():
        echo(write_if_changed(file, text, 0o644))
    may_share_prefix = bool(previous) and bool(options.coordinator.etcd_urls or options.coordinator.consul_urls)  # a new file has its own
    if apply and is_complete and may_share_prefix:
        is_complete = _owns_its_groups(output, options.node)
    if isinstance(server, detect_postgres.RunningPostgres):
        _prepare_postgres(draft, directory, server, apply=apply)
    elif apply and any(group["engine"] == "postgres" for group in draft.groups().values()):
        echo_stderr("action required: no roles were created because PostgreSQL is not running here. Run this as root on the primary's host")
        return EXIT_INCOMPLETE
    return 0 if is_complete else EXIT_INCOMPLETE


def _owns_its_groups(file: Path, node: str) -> bool:
    """Report each group that belongs to another installation in the file's coordinator, and return whether there is none."""
    configuration = load_configuration(file)
    refusals = asyncio.run(foreign_groups(configuration, node, SystemClock())) if node in configuration.nodes else {}
    for refusal in refusals.values():
        echo_stderr(f"action required: {refusal}")
    return not refusals


def _is_for_stack(sources: list[Source], *, is_requested: bool, has_host_options: bool) -> bool:
    """Return whether to write a sidecar for a Compose project, instead of a configuration for agents on hosts."""
    is_possible = bool(sources) and not has_host_options and all(source.format == "compose" for source in sources)
    if is_requested and not is_possible:
        raise UsageError(f"{STACK_OPTIONS} need --from with only Compose files, and no option that describes a host")
    if is_possible and not is_requested and (source := next((file.path for file in sources if describes_other_hosts(file.path)), None)):
        echo_stderr(f"{source}: importing the group that its variables describe. To monitor its services instead, add --monitor")
        return False
    return is_possible


def _print_remarks(draft: Draft) -> None:
    """Print each remark once, and the warnings last, where they are seen."""
    for source, remark in sorted(dict.fromkeys(draft.remarks), key=lambda entry: entry[1].is_warning):
        echo_stderr(clean(f"{'warning: ' if remark.is_warning else ''}{source}: {clean(remark.setting, 2000)}: {remark.sentence}", 4000))


def _prompt_for_options(draft: Draft, options: InitOptions) -> InitOptions:
    """Prompt for what cannot be detected: further members, witnesses, the VIP and the client. An empty answer ends each list."""
    echo(f"Detected group {', '.join(draft.groups())} with the nodes {', '.join(draft.nodes())}.")
    members = list(options.members)
    witnesses = list(options.witnesses)
    for question, answers in (
        ("Add a database host (NAME=ADDRESS; empty to continue)", members),
        ("Add a witness, which only votes (NAME=ADDRESS; empty to continue)", witnesses),
    ):
        while answer := typer.prompt(question, default="", show_default=False):
            answers.append(answer)
    vip = options.vip or typer.prompt(
        "Virtual IP address for the primary (e.g. 192.0.2.100/24; empty for none)", default="", show_default=False
    )
    options = replace(options, members=tuple(members), witnesses=tuple(witnesses), vip=vip or None)
    return options if options.client.connection or len(draft.groups()) != 1 else _prompt_for_client(draft, options)


def _prompt_for_client(draft: Draft, options: InitOptions) -> InitOptions:
    (engine,) = (str(group["engine"]) for group in draft.groups().values())
    host = (options.vip or "192.0.2.100").partition("/")[0]
    example = {"postgres": f"host={host} dbname=app user=app", "service": f"http://{host}/"}.get(engine, host)
    client = typer.prompt(f"The application's connection, to be tested (e.g. {example}; empty for none)", default="", show_default=False)
    has_login = client and engine != "service"
    file = has_login and (
        options.client.password_file or typer.prompt("Its password file (empty for none)", default="", show_default=False)
    )
    return replace(options, client=replace(options.client, connection=client or None, password_file=Path(file) if file else None))


def _coordinator_files(draft: Draft, paths: CoordinatorFiles, *, has_tls: bool) -> dict[Path, str]:
    texts: dict[Path, str] = {}
    if paths.consul_policy is not None:
        texts[paths.consul_policy] = consul_policy(draft.keys)
    if paths.consul_config is not None:
        texts[paths.consul_config] = consul_configuration(node_addresses(draft), has_tls=has_tls)
    if paths.etcd_policy is not None:
        texts[paths.etcd_policy] = etcd_policy(draft.keys)
    if paths.etcd_config is not None:
        if paths.etcd_config.exists() and not paths.etcd_config.is_dir():
            raise UsageError(f"--etcd-config: {paths.etcd_config} is not a directory; each server gets its own file")
        servers = server_addresses(node_addresses(draft), "--etcd-config")
        texts |= {paths.etcd_config / f"{name}.env": etcd_environment_file(name, servers, has_tls=has_tls) for name in servers}
    return texts


def _agent_uid(draft: Draft, server: Server | None) -> int | None:
    """Return the user ID that the agent will run as, or None if it is unknown.

    If the agent will start the local database server, this is the server's owner. Otherwise it is the user in the systemd units:
    `redis` if the agent starts only Redis servers, and else `postgres`.
    """
    if server is not None and all(group["engine"] != "sentinel" for group in draft.groups().values()):
        return server.owner_uid
    is_redis_only = {group["engine"] for group in draft.groups().values()} == {"redis"}
    try:
        return pwd.getpwnam("redis" if is_redis_only else "postgres").pw_uid
    except KeyError:
        return None


def _write(draft: Draft, output: Path, owner_uid: int | None) -> bool:
    """Write the secrets, then the file that refers to them. Return whether the configuration is complete."""
    text = render_configuration(draft.keys)
    directory = output.absolute().parent
    created = [path for path in (directory, output) if not path.exists()]
    for line in ignore_secrets((directory / name for name in draft.secrets), output.absolute(), text):
        echo(line)
    for name, secret in draft.secrets.items():
        path = directory / name
        if not path.exists():
            write_atomically(path, f"{secret}\n")
            created.append(path)
        elif decode(path.read_bytes(), "replace").rstrip("\n") != secret:
            echo_stderr(f"{path} already exists with different content and was not changed")
    echo(write_if_changed(output, text, 0o640))
    set_owner(owner_uid, created)
    problems = [*draft.problems]
    try:
        parse(text, str(output), os.environ)
    except ConfigurationError as error:
        problems += error.problems
    for problem in problems:
        echo_stderr(f"action required: {clean(problem, 1000)}")
    return not problems


def _prepare_postgres(draft: Draft, directory: Path, server: RunningPostgres, *, apply: bool) -> None:
    """Create the roles and pg_hba.conf entries of this host's group, or without `apply` print them for the operator."""
    group = next(group for group in draft.groups().values() if group["engine"] == "postgres")
    section = group["postgres"]
    assert isinstance(section, dict)
    roles = postgres_roles.roles_in(section)
    addresses = [str(node.get("address", "127.0.0.1")) for node in draft.nodes().values()]
    tls = section.get("tls")
    requires_tls = isinstance(tls, dict) and tls.get("mode") not in ("disable", "allow", "prefer")
    database = str(section.get("database", "postgres"))
    lines = [*postgres_roles.pg_hba_entries(roles, database, ("127.0.0.1", *addresses), requires_tls=requires_tls)]
    is_managed = section.get("admit_nodes") in (True, "true")
    if apply:
        lines += map(str, as_list(section, "pg_hba")) if is_managed else ()
        with detect_postgres.session(server, database) as connection:
            for sentence in postgres_roles.create_roles(connection, roles):
                echo(sentence)
            echo(postgres_roles.update_pg_hba(connection, lines, is_managed=is_managed))
            postgres_roles.verify_logins(connection, roles)
        echo("each role can log in")
        echo(f"Copy the files in {directory} to every node{'' if is_managed else ', and add these pg_hba.conf entries on each member'}")
        return
    echo(f"\nRun this on the primary as a superuser, in the database {database} (or repeat the command with --apply):\n")
    for line in postgres_roles.role_script(roles):
        echo(f"  {line}")
    if is_managed:
        return
    echo("\nAdd these entries at the top of pg_hba.conf on every member, then run SELECT pg_reload_conf():\n")
    for line in lines:
        echo(f"  {line}")
