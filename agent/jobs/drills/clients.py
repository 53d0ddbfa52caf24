"""The addresses and credentials of a drill's client, from the configuration. Only the engine's own client library is imported."""

from __future__ import annotations

from dataclasses import replace

lazy from psycopg.conninfo import make_conninfo

from actions.instance import Login
from actions.workload.writer import Server
from agent.configuration.engine_section import postgres_of, redis_of
from agent.configuration.model import Configuration
from agent.configuration.redis_tls import redis_context
from agent.configuration.secrets import read_login
from agent.configuration.sections.client import Client
from agent.toolkit.clients.postgres_sessions import OWN, startup_options
from agent.toolkit.security.secrets import current_secret
from agent.toolkit.security.tls_options import TlsOptions
lazy from actions.redis.instance import Address
lazy from actions.workload.http import HttpServer
lazy from actions.workload.postgres import servers_of
lazy from actions.workload.redis import RedisServer


def servers_for(configuration: Configuration, group: str) -> tuple[Server, ...]:
    """Return the servers for the drill's client: `drills.client`, the group's `client`, or else the members.

    It reads files, so call it in a thread. May raise ConfigurationError.
    """
    section = configuration.groups[group]
    if section.drill_client is not None:
        return _configured_servers(section.drill_client)
    server_for_member = _postgres_member if section.engine == "postgres" else _redis_member
    return tuple(server_for_member(configuration, group, name) for name in sorted(section.members))


def _configured_servers(client: Client) -> tuple[Server, ...]:
    password = None if client.password_file is None else current_secret(client.password_file)
    if client.dsn is not None:
        return servers_of(client.dsn, password)
    if client.url is not None:
        return (HttpServer(client.url, (client.tls or TlsOptions()).client_tls.context() if client.url.startswith("https:") else None),)
    assert client.host is not None
    tls = None if client.tls is None else replace(client.tls.client_tls, server_name=client.tls.tls_server_name or client.host).context()
    return (RedisServer(Address(client.host, client.port or 6379, Login(client.user or "default", password), tls=tls)),)


def _postgres_member(configuration: Configuration, group: str, name: str) -> Server:
    instance = postgres_of(configuration.groups[group], name)
    user, password = read_login(instance.monitor)
    conninfo = make_conninfo("", host=configuration.nodes[name].address, port=instance.port, user=user, dbname=instance.database)
    options = startup_options({**OWN, "search_path": "public", "default_transaction_read_only": "off"}, 0)
    return servers_of(make_conninfo(conninfo, options=options, **({} if instance.tls is None else instance.tls.parameters)), password)[0]


def _redis_member(configuration: Configuration, group: str, name: str) -> Server:
    instance = redis_of(configuration.groups[group], name)
    host = configuration.nodes[name].address
    tls = redis_context(instance)
    if instance.tls is not None and instance.tls.ca is None:  # only then is the name verified
        tls = replace(instance.tls.client_tls, server_name=instance.tls.tls_server_name or host).context()
    return RedisServer(Address(host, instance.port, Login(*read_login(instance.admin)), tls=tls))
