"""Tests importing repmgr.conf, and the variables of container images that run repmgr."""

from pathlib import Path

import pytest

from tests.unit.agent.setup.imports import imported, refusal

FILE = """\
# a comment
node_id = 2
node_name='pg b'   # after the value
conninfo 'host=192.0.2.12 port=5433 user=repmgr password=''p w'' sslmode=verify-ca sslrootcert=\\'/my ca\\''
data_directory = /srv/pg
config_directory='/etc/postgresql/15/shop/'
pg_bindir=/usr/lib/postgresql/15/bin/
priority=50
failover=automatic
reconnect_attempts=5
unheard_of=1
"""
MINIMAL = "node_name=a\nconninfo='host=a'\ndata_directory=/srv/pg\n"
IMAGE = "REPMGR_PARTNER_NODES=pg-0,pg-1\nREPMGR_NODE_NAME=pg-0\n"


def test_complete_repmgr_conf_is_imported(tmp_path: Path) -> None:
    result = imported(tmp_path, FILE)
    assert result.keys["nodes"] == {"pg-b": {"address": "192.0.2.12", "api": "192.0.2.12:8480"}}
    assert result.group["members"] == {"pg-b": {"priority": 50}}
    section = result.group["postgres"]
    assert (section["port"], section["data_dir"], section["bin_dir"]) == (5433, "/srv/pg", "/usr/lib/postgresql/15/bin")
    assert section["config_file"] == "/etc/postgresql/15/shop/postgresql.conf"
    assert section["tls"] == {"mode": "verify-ca", "ca": "/my ca"}
    assert result.password(section["replication"]) == "p w"
    assert result.remarks == {"reconnect_attempts", "unheard_of", "members", "durability"}


@pytest.mark.parametrize(
    ("text", "expected_settings"),
    [
        (MINIMAL, {"failover"}),
        (MINIMAL + "failover='Manual'", {"failover"}),
        (MINIMAL + "failover=automatic\nlocation=dc2\ninclude 'more.conf'", {"location", "include"}),
        (MINIMAL + "failover=automatic\nfailover_validation_command='/bin/ok'", {"failover_validation_command"}),
        (MINIMAL + "failover=automatic\nrecovery_min_apply_delay=1h", {"recovery_min_apply_delay"}),
        (MINIMAL + "failover=automatic\nreplication_user=copy", {"role copy"}),
        (IMAGE + "REPMGR_PASSWORD=x\nREPMGR_FAILOVER=manual\nPOSTGRESQL_ENABLE_TLS=yes", {"REPMGR_FAILOVER", "POSTGRESQL_ENABLE_TLS"}),
        (IMAGE + "REPMGR_PASSWORD=x\nPOSTGRESQL_ENABLE_TLS=no", set()),
    ],
    ids=lambda value: value[-30:] if isinstance(value, str) else "",
)
def test_a_safety_property_that_is_lost_or_unknown_is_a_warning(tmp_path: Path, text: str, expected_settings: set[str]) -> None:
    assert imported(tmp_path, text).warnings == expected_settings


@pytest.mark.parametrize(
    ("priorities", "members"), [((-1, 0), [{"nofailover": True}] * 2), ((2000, 3000), [{"priority": 550}, {"priority": 1000}])]
)
def test_repmgr_priorities_are_scaled_or_become_nofailover(tmp_path: Path, priorities: tuple[int, int], members: list[object]) -> None:
    files = (
        f"node_name=pg{n}\nconninfo='host=pg{n}'\ndata_directory=/srv/pg\npriority={priority}" for n, priority in enumerate(priorities)
    )
    assert [*imported(tmp_path, *files).group["members"].values()] == members


@pytest.mark.parametrize(
    ("partners", "network_name", "addresses"),
    [
        ("pg-0,pg-1.example.test:5433", "pg-0", {"main": "pg-0", "pg-1": "pg-1.example.test"}),
        ("pg-0.svc;pg-1.svc", "pg-0", {"main": "pg-0.svc", "pg-1": "pg-1.svc"}),
        ("192.0.2.11,192.0.2.12:5432", "192.0.2.11", {"main": "192.0.2.11", "node-192-0-2-12": "192.0.2.12"}),
        ("pg.a.test,pg.b.test,pg.c.test", "pg.a.test", {"main": "pg.a.test", "pg-b-test": "pg.b.test", "pg-c-test": "pg.c.test"}),
        ("db:5432,db:5433", "db", {"main": "db", "main-2": "db"}),
    ],
)
def test_each_repmgr_partner_node_is_imported_as_a_member(
    tmp_path: Path, partners: str, network_name: str, addresses: dict[str, str]
) -> None:
    result = imported(tmp_path, f"REPMGR_PARTNER_NODES={partners}\nREPMGR_NODE_NAME=main\nREPMGR_NODE_NETWORK_NAME={network_name}")
    assert (result.addresses, [*result.group["members"]], result.problems) == (addresses, [*addresses], ())


def test_the_files_of_all_containers_make_one_group(tmp_path: Path) -> None:
    extras = ("POSTGRESQL_NUM_SYNCHRONOUS_REPLICAS=1", "REPMGR_NODE_PRIORITY=0", "REPMGR_NODE_TYPE=witness")
    files = (
        f"REPMGR_PARTNER_NODES=192.0.2.10,192.0.2.11,192.0.2.12\nREPMGR_NODE_NAME=pg-{n}\nREPMGR_NODE_NETWORK_NAME=192.0.2.1{n}\n{extra}"
        for n, extra in enumerate(extras)
    )
    result = imported(tmp_path, *files)
    assert (result.group["members"], result.group["witnesses"]) == ({"pg-0": {}, "pg-1": {"nofailover": True}}, ["pg-2"])
    assert (result.group["durability"], result.problems) == ("sync", ())


@pytest.mark.parametrize(
    ("variables", "password"),
    [
        ("POSTGRESQL_PASSWORD=admin", "admin"),
        ("POSTGRES_USER=postgres\nPOSTGRES_PASSWORD=admin", "admin"),
        ("POSTGRESQL_USERNAME=shop\nPOSTGRESQL_PASSWORD=app\nPOSTGRESQL_POSTGRES_PASSWORD=admin", "admin"),
        ("POSTGRESQL_USERNAME=shop\nPOSTGRESQL_PASSWORD=app", None),
    ],
)
def test_admin_login_uses_the_postgres_superuser_and_never_the_application_user(
    tmp_path: Path, variables: str, password: str | None
) -> None:
    result = imported(tmp_path, IMAGE + variables)
    assert (result.group["postgres"]["admin"]["user"], result.draft.secrets.get("admin.password")) == ("postgres", password)


def test_repmgr_password_file_variable_becomes_the_replication_password_file(tmp_path: Path) -> None:
    login = imported(tmp_path, IMAGE + "REPMGR_PASSWORD_FILE=/run/secrets/repmgr").group["postgres"]["replication"]
    assert login == {"user": "repmgr", "password_file": "/run/secrets/repmgr"}


@pytest.mark.parametrize(
    ("text", "prefix"),
    [
        ("conninfo='host=a'", "`node_name` is missing"),
        ("node_name=a\nconninfo=a b", "conninfo: expected a connection string"),
        ("node_name=a\nconninfo='host=a,b'", "conninfo: expected a host"),
        ("node_name=a\nconninfo='host=a", "line 2: expected one value in quotes"),
        (MINIMAL + "failover=sometimes", "failover: expected manual or automatic"),
    ],
)
def test_unusable_repmgr_conf_is_rejected_with_the_key_or_line(tmp_path: Path, text: str, prefix: str) -> None:
    assert refusal(tmp_path, text).startswith(f"file0: {prefix}")
