"""The parameters and pg_hba rules that the configuration refuses without asking a server."""

import pytest

from agent.configuration.engine_section import postgres_of
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.configuration.postgres_settings import lacks_address, lockout_risk
from agent.configuration.restart_only import refuse_restart_only
from agent.toolkit.errors import ConfigurationError

FILE = """\
coordination: {local: {path: /c}}
nodes: {pg1: {}, pg2: {api: "127.0.0.1:2"}}
groups:
  main:
    engine: postgres
    members:
      pg1: {}
      pg2: {port: 5433, data_dir: /two, MEMBER}
    postgres:
      data_dir: /one
      socket_dir: /run
      GROUP
"""


def load(group: str, member: str = "") -> Configuration:
    return parse(FILE.replace("GROUP", group).replace("MEMBER", member), "f", {})


def test_member_adds_to_the_parameters_of_its_group_and_a_change_needs_no_restart_of_the_agent() -> None:
    configuration = load("parameters: {work_mem: 8MB, jit: off, max_connections: 50}", "parameters: {work_mem: 1MB}")
    assert postgres_of(configuration.groups["main"], "pg2").parameters == {"work_mem": "1MB", "jit": "off", "max_connections": 50}
    refuse_restart_only(load(""), configuration)


@pytest.mark.parametrize(
    ("group", "member", "location"),
    [
        ("parameters: {Primary_Conninfo: x}", "", "12: groups.main.postgres.parameters.Primary_Conninfo"),
        ("parameters: {wal_level: minimal}", "parameters: {jit: off}", "12: groups.main.postgres.parameters.wal_level"),
        ("parameters: {max_wal_senders: 1}", "", "12: groups.main.postgres.parameters.max_wal_senders"),
        ("parameters: {Max_Replication_Slots: '0'}", "", "12: groups.main.postgres.parameters.Max_Replication_Slots"),
        ("", "parameters: {max_connections: 80}", "8: groups.main.members.pg2.parameters.max_connections"),
        ("parameters: {jit: off}", "parameters: {port: 1}", "8: groups.main.members.pg2.parameters.port"),
        ('parameters: {cluster_name: "a\\nfsync = off"}', "", "12: groups.main.postgres.parameters.cluster_name"),
        ("pg_hba: [local all all scram-sha-256]", "", "12: groups.main.postgres.pg_hba[0]"),
        ("pg_hba: [host all all 0.0.0.0/0 reject]", "", "12: groups.main.postgres.pg_hba[0]"),
        ("", "pg_hba: [host app app all md5, host replication replicator all reject]", "8: groups.main.members.pg2.pg_hba[1]"),
        ("pg_hba: [host all all md5]", "", "12: groups.main.postgres.pg_hba[0]"),
    ],
)
def test_refused_entry_is_reported_once_with_its_line(group: str, member: str, location: str) -> None:
    with pytest.raises(ConfigurationError) as error:
        load(group, member)
    assert [problem.removeprefix("f:")[: len(location)] for problem in error.value.problems] == [location]


@pytest.mark.parametrize(
    "rules",
    [
        "local all postgres peer, local all all reject",
        "host app app 192.0.2.0 255.255.255.0 md5, host all all all reject",
        "hostnossl all all all reject, hostssl all all all cert map=people",
    ],
)
def test_strict_rules_that_leave_quorate_a_way_in_are_accepted(rules: str) -> None:
    assert len(postgres_of(load(f"pg_hba: [{rules}]").groups["main"], "pg1").pg_hba) == 2


@pytest.mark.parametrize(
    ("value", "address", "is_lacking"),
    [
        ("localhost, 192.0.2.11", "192.0.2.12", True),
        ("localhost, 192.0.2.12", "192.0.2.12", False),
        ("", "127.0.0.1", True),
        ("localhost", "127.0.0.1", False),
        ("localhost", "pg2.example.test", True),
        ("192.0.2.11", "pg2.example.test", False),
        ("pg1.example.test", "192.0.2.12", False),
        ("*", "192.0.2.12", False),
        ("::", "pg2.example.test", False),
        ("::", "2001:db8::2", False),
        ("::", "192.0.2.12", True),
    ],
)
def test_listen_addresses_is_reported_only_if_it_certainly_lacks_the_address(value: str, address: str, is_lacking: bool) -> None:
    assert lacks_address(value, address) is is_lacking


def test_only_values_that_lock_clients_out_are_risks() -> None:
    values = {
        "Statement_Timeout": ("0", "100", "0.5s", "1min", "99", "0.05 s", "900us"),
        "default_transaction_read_only": ("on",),  # an operator may want that, and a reload takes it back
        "lock_timeout": ("10ms",),
    }
    risks = [value for name in values for value in values[name] if lockout_risk(name, value, "192.0.2.1")]
    assert risks == ["99", "0.05 s", "900us"]
