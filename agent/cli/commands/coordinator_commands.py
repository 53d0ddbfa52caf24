"""`quorate coordinator` makes the credentials of Consul or etcd, and runs their own tools with them. It needs no running agent."""

from __future__ import annotations

import os
from enum import StrEnum
from pathlib import Path
from typing import Annotated
from urllib.parse import urlsplit

import typer

from agent.cli.defaults import DEFAULT_FILE
from agent.cli.options import ConfigOption, NodeOption, echo, load_configuration, local_node
from agent.toolkit.errors import UsageError
lazy from agent.configuration.sections.coordination import Connection
lazy from agent.setup.atomic_files import has_text, write_atomically
lazy from agent.setup.credentials import complete_credentials, install_server_files
lazy from agent.setup.own_files import ignore_secrets

SUMMARY = "Make certificates for Consul or etcd, or run their tools."
DIRECTORY_HELP = "The directory with the secret files."
SERVER_HELP = "Also write one certificate for servers in containers, with this name or address. Repeatable."

app = typer.Typer(help=SUMMARY, no_args_is_help=True)
DirectoryOption = Annotated[Path, typer.Option("--directory", metavar="DIRECTORY", help=DIRECTORY_HELP)]


class Coordinator(StrEnum):
    """The coordinators that have servers."""

    CONSUL = "consul"
    ETCD = "etcd"


@app.command()
def credentials(
    directory: DirectoryOption = DEFAULT_FILE.parent,
    servers: Annotated[list[str] | None, typer.Option("--server", metavar="HOST", help=SERVER_HELP)] = None,
) -> None:
    """Write the CA, the client certificate and Consul's gossip key, unless they exist.

    `init` does this for a new coordinator. Run it on one host, and copy the files to the others.

    Example: quorate coordinator credentials
    """
    if not directory.is_dir():
        raise UsageError(f"--directory: {directory} is not a directory")
    texts = complete_credentials(directory, has_gossip=True, server_hosts=servers or ())
    missing = {directory.absolute() / name: text for name, text in texts.items() if not has_text(directory / name, f"{text}\n")}
    for line in ignore_secrets(missing, directory.absolute() / DEFAULT_FILE.name, ""):
        echo(line)
    for path, text in missing.items():
        write_atomically(path, f"{text}\n", keeps_backup=False)
        echo(f"wrote {path}")


@app.command()
def certificate(
    server: Annotated[Coordinator, typer.Argument(metavar="consul|etcd", help="The server on this host.", show_default=False)],
    directory: DirectoryOption = DEFAULT_FILE.parent,
) -> None:
    """Give this host's server a certificate from the installation's CA.

    Run it as root, once the server's configuration is installed. The drop-ins for systemd run it before each start of the server, so a new
    host or address needs it only without them.

    Example: quorate coordinator certificate etcd
    """
    for path in install_server_files(server.value, directory):
        echo(f"wrote {path}")


@app.command(context_settings={"allow_interspersed_args": False})
def run(
    command: Annotated[list[str], typer.Argument(metavar="COMMAND...", help="etcdctl or consul, or a script that calls them.")],
    config: ConfigOption = DEFAULT_FILE,
    node: NodeOption = None,
) -> None:
    """Run etcdctl or consul with the certificates of quorate.yaml.

    etcdctl connects to the configured URLs, and consul to the agent on this host. Neither gets quorate's password or token. Their own
    environment variables take precedence.

    Example: quorate coordinator run etcdctl member list
    """
    configuration = load_configuration(config)
    cluster = configuration.coordination.cluster
    if cluster is None:
        raise UsageError(f"{config} configures neither Consul nor etcd")
    site = configuration.nodes[local_node(configuration, node)].site if cluster.sites else None
    try:
        os.execvpe(command[0], command, _tool_variables(cluster.in_site(site)) | dict(os.environ))  # noqa: S606 - the user's own command
    except (OSError, ValueError) as error:
        raise UsageError(f"cannot run {command[0]!r}: {getattr(error, 'strerror', None) or error}") from None


def _tool_variables(connection: Connection) -> dict[str, str]:
    files = (connection.client_tls.ca, connection.cert, connection.key or connection.cert)
    values: dict[str, object]
    if connection.kind == "etcd":
        values = dict(zip(("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"), files, strict=True))
        values["ETCDCTL_ENDPOINTS"] = ",".join(connection.urls)
    else:
        url = urlsplit(connection.urls[0])
        values = dict(zip(("CONSUL_CACERT", "CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY"), files, strict=True))
        values["CONSUL_HTTP_ADDR"] = f"{url.scheme}://127.0.0.1{f':{url.port}' if url.port else ''}"  # `consul leave` must stop no other
        values["CONSUL_TLS_SERVER_NAME"] = connection.tls_server_name
    return {name: str(value) for name, value in values.items() if value is not None}
