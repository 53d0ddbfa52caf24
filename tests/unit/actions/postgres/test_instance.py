import pytest
from psycopg.conninfo import conninfo_to_dict

from actions.base import ActionError
from actions.postgres.instance import Login, PostgresInstance, Upstream, parse_lsn, passfile_content, slot_name, stream_name, sync_setting
from agent.toolkit.text import format_lsn
from tests.unit.actions.examples import instance

UPSTREAM = Upstream("n2", "192.0.2.12", 5433)


def test_instance_repr_contains_no_password() -> None:
    text = repr(instance(admin=Login("postgres", "hunter2"), replication=Login("replicator", "hunter3")))
    assert "hunter" not in text


def test_primary_conninfo_names_the_passfile_and_no_password() -> None:
    parameters = conninfo_to_dict(instance(replication=Login("re'plicator", "hunter2")).primary_conninfo(UPSTREAM))
    assert parameters["user"] == "re'plicator"
    assert (parameters["host"], parameters["port"]) == ("192.0.2.12", "5433")
    assert parameters["passfile"] == str(instance().passfile)
    assert "password" not in parameters
    assert parameters["dbname"] == "postgres", "sync_replication_slots needs one"


def test_streaming_name_is_not_stored_in_primary_conninfo() -> None:
    """A copy of the standby's data would stream under that name and acknowledge commits. That once lost a third of the writes in `sync`."""
    assert "application_name" not in conninfo_to_dict(instance().primary_conninfo(UPSTREAM))


def test_stream_names_are_unique_and_at_most_63_characters() -> None:
    nodes = ["n1", "n" * 60, "n" * 61, "n" * 63]
    names = [stream_name(node) for node in nodes]
    assert names[0] == "quorate/n1"
    assert len(set(names)) == len(nodes)
    assert all(len(name) <= 63 for name in names), "Postgres truncates longer names"


def test_remote_connection_does_not_use_the_node_name_as_application_name() -> None:
    """On Postgres 15, a base backup with that name counted as the synchronous standby while it had only half of the data."""
    local = instance()
    assert conninfo_to_dict(local.remote_conninfo(UPSTREAM, local.replication, None))["application_name"] == "quorate of n1"


def test_without_a_password_there_is_no_passfile() -> None:
    assert "passfile" not in conninfo_to_dict(instance(replication=Login("r")).primary_conninfo(UPSTREAM))


def test_standby_sets_wal_sender_timeout_in_primary_conninfo() -> None:
    local = instance(replication=Login("r", "hunter2"), sender_timeout_s=6.0)
    parameters = conninfo_to_dict(local.primary_conninfo(UPSTREAM))
    assert (parameters["options"], parameters["passfile"]) == ("-c wal_sender_timeout=6000", str(local.passfile))
    assert "options" not in conninfo_to_dict(instance().primary_conninfo(UPSTREAM))
    assert "options" not in conninfo_to_dict(local.remote_conninfo(UPSTREAM, local.replication, None)), (
        "no other connection waits for replies"
    )


def test_tls_applies_to_remote_connections_but_not_to_the_local_socket() -> None:
    local = instance(tls={"sslmode": "verify-full", "sslrootcert": "/ca.pem"})
    remote_conninfos = (local.primary_conninfo(UPSTREAM), local.remote_conninfo(UPSTREAM, local.replication, None))
    assert {conninfo_to_dict(conninfo)["sslmode"] for conninfo in remote_conninfos} == {"verify-full"}
    assert "sslmode" not in conninfo_to_dict(local.local_conninfo)


def test_local_conninfo_uses_the_unix_socket() -> None:
    parameters = conninfo_to_dict(instance().local_conninfo)
    assert (parameters["host"], parameters["port"], parameters["dbname"]) == ("/run/pg", "5432", "postgres")


@pytest.mark.parametrize(
    ("names", "setting"),
    [((), ""), (("b",), 'FIRST 1 ("b")'), (("b", "c"), 'FIRST 2 ("b", "c")'), (('a"b',), 'FIRST 1 ("a""b")')],
)
def test_sync_setting_waits_for_all_names_and_quotes_them(names: tuple[str, ...], setting: str) -> None:
    assert sync_setting(names) == setting


def test_lsn_is_parsed_and_formatted() -> None:
    assert parse_lsn("1/0") == 1 << 32
    assert format_lsn((26 << 32) + 0xBEEF) == "1A/BEEF"
    assert parse_lsn(format_lsn(0x123456789A)) == 0x123456789A


def test_passfile_escapes_separators_and_rejects_line_breaks() -> None:
    assert passfile_content(Login("us:er", "p\\w:d")) == b"*:*:*:us\\:er:p\\\\w\\:d\n"
    with pytest.raises(ActionError, match="line break"):
        passfile_content(Login("u", "a\nb"))


def test_slot_names_are_unique_short_and_valid() -> None:
    names = ["a-b", "a_b", "a--b", "a_-b", "a_db", "x" * 63, "x" * 62 + "y", "x" * 62]
    slots = {slot_name(name) for name in names}
    assert len(slots) == len(names)
    assert all(len(slot) <= 63 and slot.replace("_", "").isalnum() and slot == slot.lower() for slot in slots)


def test_owner_uid_is_that_of_the_os_user() -> None:
    as_root: PostgresInstance = instance(os_user="root")
    assert as_root.owner_uid == 0
