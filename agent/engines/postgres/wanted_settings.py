"""What `postgres.parameters` and `postgres.pg_hba` ask of one member, and whether its Postgres would accept that."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from actions.postgres.files import is_initialised, setting_line
from actions.postgres.instance import PostgresInstance, Upstream
from actions.postgres.managed_files import parameters_text
from actions.postgres.offline import rejection_of
from agent.configuration.engine_section import postgres_of
from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Path as Place
from agent.configuration.parsing.document import Problem
from agent.configuration.postgres_settings import lockout_risk, parameter_path, rules_path, value_text
from agent.engines.contract import SettingsRefused
from agent.engines.instances import login_of
from agent.engines.postgres.probe import LoginTarget, login_target, standby_logins
from agent.engines.postgres.settings import instance_and_upstreams
from agent.toolkit.hosts import as_network
from agent.toolkit.threads import in_thread


@dataclass(frozen=True, slots=True)
class WantedSettings:
    """What quorate.yaml asks of one member, and where it says so."""

    parameters: Mapping[str, str]
    places: Mapping[str, Place]
    own_rules: tuple[str, ...]
    """The rules that admit quorate's roles. They come first."""
    rules: tuple[str, ...]
    rules_place: Place
    logins: tuple[LoginTarget, ...]
    """quorate's logins to this member, which the settings must not break. The first is the admin's."""
    address: str | None
    """The address on which the server must listen, or None if its port is forwarded."""
    nodes: tuple[str, ...]
    """The nodes that must be able to log in."""

    @property
    def text(self) -> str:
        return parameters_text(self.parameters)

    def changed_from(self, text: str) -> list[str]:
        """Return the parameters that the included file with this text lacks, or sets otherwise."""
        lines = text.splitlines()
        return [name for name, value in self.parameters.items() if setting_line(name, value) not in lines]

    def risks(self, text: str) -> list[Problem]:
        """Return the changes from this text that would lock clients out although a login here and now would succeed."""
        risks = {name: lockout_risk(name, self.parameters[name], self.address) for name in self.changed_from(text)}
        return [Problem(self.places[name], risk) for name, risk in risks.items() if risk]


def wanted_settings(configuration: Configuration, group: str, node: str) -> WantedSettings:
    section = configuration.groups[group]
    settings = postgres_of(section, node)
    instance, _ = instance_and_upstreams(configuration, group, node)
    local = Upstream(node, configuration.nodes[node].address, instance.port)
    monitor = login_of(settings.monitor)
    logins = (
        login_target(node, instance.admin, "admin", instance.local_conninfo),
        login_target(node, monitor, "monitor", instance.remote_conninfo(local, monitor, instance.database)),
        *standby_logins(instance, {node: local}),
    )
    return WantedSettings(
        parameters={name: value_text(value) for name, value in settings.parameters.items()},
        places={name: parameter_path(group, section, node, name) for name in settings.parameters},
        own_rules=tuple(dict.fromkeys(_own_rules(configuration, group, node, instance))) if settings.pg_hba or settings.admit_nodes else (),
        rules=settings.pg_hba,
        rules_place=rules_path(group, section, node),
        logins=logins,
        address=local.host if settings.published_port is None else None,
        nodes=(*section.members, *section.witnesses),
    )


def _own_rules(configuration: Configuration, group: str, node: str, instance: PostgresInstance) -> Iterator[str]:
    section = configuration.groups[group]
    monitor = login_of(postgres_of(section, node).monitor)
    kind = "host" if instance.tls.get("sslmode", "prefer") in ("disable", "allow", "prefer") else "hostssl"
    database = f'"{instance.database}"'
    replication = f"replication,{database}" if instance.keeps_logical_slots else "replication"
    for login, databases, nodes in (
        (monitor, database, (*section.members, *section.witnesses)),
        (instance.replication, replication, section.members),
        (instance.rewind, database, section.members),
    ):
        for name in nodes if login is not None and login.password is not None else ():
            assert login is not None
            yield f'{kind} {databases} "{login.user}" {as_network(configuration.nodes[name].address)} scram-sha-256'


async def validate_parameters(instance: PostgresInstance, wanted: WantedSettings) -> None:
    """Raise SettingsRefused if the server's own binary rejects a parameter. A member without data cannot tell."""
    if not wanted.parameters or not await in_thread(is_initialised, instance.data_dir):
        return
    joint_reason = await rejection_of(instance, wanted.parameters)
    if not joint_reason:
        return
    section = next(iter(wanted.places.values()))[:-1]
    if reason := await rejection_of(instance, {}):
        raise SettingsRefused([Problem(section, f"Postgres rejects its existing configuration: {reason}")])
    reasons = {name: await rejection_of(instance, {name: value}) for name, value in wanted.parameters.items()}
    problems = [Problem(wanted.places[name], f"Postgres rejects it: {reason}") for name, reason in reasons.items() if reason]
    raise SettingsRefused(problems or [Problem(section, f"Postgres rejects this combination: {joint_reason}")])
