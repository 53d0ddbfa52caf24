"""Tests the generated roles and pg_hba.conf entries. tests/integration/setup/test_init.py applies them to a real Postgres."""

from agent.setup.postgres_roles import BEGIN, END, pg_hba_entries, role_script, roles_in, with_pg_hba_entries

SECTION = {
    "monitor": {"user": 'o"dd', "password_file": "/x/monitor.password"},
    "replication": {"user": "repl", "password_file": "/x/replication.password"},
    "rewind": {"user": "r", "password": "said elsewhere"},
}


def test_psql_prompts_for_passwords_whose_files_are_missing() -> None:
    required_roles = roles_in(SECTION)
    assert [*role_script(required_roles)] == [
        'CREATE ROLE "o""dd" LOGIN;',
        '\\password "o""dd"',
        'GRANT pg_monitor TO "o""dd";',
        'CREATE ROLE "repl" LOGIN REPLICATION;',
        '\\password "repl"',
    ]


def test_each_node_may_log_in_by_its_address_or_its_name() -> None:
    required_roles = roles_in({"replication": SECTION["replication"]})
    assert [*pg_hba_entries(required_roles, "postgres", ("192.0.2.1", "2001:db8::1", "pg1.example.test"))] == [
        'host  replication  "repl"  192.0.2.1/32  scram-sha-256',
        'host  replication  "repl"  2001:db8::1/128  scram-sha-256',
        'host  replication  "repl"  pg1.example.test  scram-sha-256',
    ]


def test_earlier_pg_hba_block_is_replaced_and_other_lines_are_kept() -> None:
    existing = "local all all peer\nhost all all 192.0.2.0/24 scram-sha-256\n"
    once = with_pg_hba_entries(existing, ["one"])
    assert once == f"{BEGIN}\none\n{END}\n{existing}"
    assert with_pg_hba_entries(once, ["two"]) == f"{BEGIN}\ntwo\n{END}\n{existing}"
    assert with_pg_hba_entries(once.replace(f"{END}\n", ""), ["two"]).endswith(existing), "the end marker was deleted"
