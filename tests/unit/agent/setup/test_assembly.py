"""Tests that the operator's options and answers override detected and imported values."""

from pathlib import Path
from typing import Any

import pytest

from agent.setup import assembly
from agent.setup.assembly import InitOptions, overlay
from agent.setup.coordinator import CoordinatorOptions
from agent.setup.draft import Draft
from agent.toolkit.errors import ConfigurationError, UsageError

PATRONI = "scope: shop\nname: pg1\npostgresql: {connect_address: 192.0.2.11, data_dir: /srv/pg}\n"


@pytest.fixture
def patroni(tmp_path: Path) -> Path:
    file = tmp_path / "patroni.yml"
    file.write_text(PATRONI)
    return file


def complete_draft(init_options: InitOptions, directory: Path) -> Draft:
    draft, _ = assembly.discover(init_options)
    assembly.complete(draft, init_options, directory)
    return draft


def test_init_options_add_members_witnesses_consul_and_a_vip_to_the_imported_file(patroni: Path, tmp_path: Path) -> None:
    init_options = InitOptions("pg1", sources=(patroni,), members=("pg2=192.0.2.12",), witnesses=("w1=192.0.2.13", "w2=192.0.2.14"))
    group = complete_draft(init_options, tmp_path).groups()["shop"]
    assert [*group["members"]] == ["pg1", "pg2"]
    assert group["witnesses"] == ["w1", "w2"]
    init_options = InitOptions(
        "pg1", sources=(patroni,), coordinator=CoordinatorOptions(consul_urls=("http://192.0.2.9:8500",)), vip="192.0.2.100/24"
    )
    draft = complete_draft(init_options, tmp_path)
    assert draft.keys["coordination"] == {"consul": {"url": "http://192.0.2.9:8500"}}
    assert draft.groups()["shop"]["follows_leader"] == [{"vip": {"address": "192.0.2.100/24"}}]


@pytest.mark.parametrize(
    ("name", "text", "connection", "expected"),
    [
        ("patroni.yml", PATRONI, "host=db user=app", {"dsn": "host=db user=app"}),
        ("sentinel.conf", "sentinel monitor shop 192.0.2.11 6379 2\n", "cache:6380", {"host": "cache", "port": 6380}),
        ("sentinel.conf", "sentinel monitor shop 192.0.2.11 6379 2\n", "cache", {"host": "cache"}),
    ],
)
def test_client_gets_the_keys_of_the_engine(name: str, text: str, connection: str, expected: dict[str, object], tmp_path: Path) -> None:
    (tmp_path / name).write_text(text)
    init_options = InitOptions("pg1", sources=(tmp_path / name,), client=assembly.ClientOptions(connection, Path("/etc/app.password")))
    assert complete_draft(init_options, tmp_path).groups()["shop"]["client"] == {**expected, "password_file": "/etc/app.password"}


def test_single_member_group_gets_a_remark_to_add_members(patroni: Path, tmp_path: Path) -> None:
    """A patroni.yml names only its own host, and the resulting file is valid, so only this remark points out the problem."""
    _, _, (group, remark), _ = complete_draft(InitOptions("pg1", sources=(patroni,)), tmp_path).remarks
    assert (group, remark.setting) == ("shop", "members")
    assert remark.sentence.startswith("pg1 is the only member")
    assert "--member" in remark.sentence
    remarks = complete_draft(InitOptions("pg1", sources=(patroni,), members=("pg2=192.0.2.12",)), tmp_path).remarks
    assert [remark.setting for _, remark in remarks] == ["bootstrap.dcs", "bootstrap.dcs.ttl", "durability"]


def test_answers_override_imported_values(patroni: Path, tmp_path: Path) -> None:
    answers = tmp_path / "answers.yaml"
    answers.write_text("groups: {shop: {lease: {ttl: 3s, renew: 1s}, postgres: {data_dir: /other}}}\n")
    group = complete_draft(InitOptions("pg1", sources=(patroni,), answers=answers), tmp_path).groups()["shop"]
    assert group["lease"] == {"ttl": "3s", "renew": "1s"}
    assert group["postgres"]["data_dir"] == "/other"


@pytest.mark.parametrize(
    ("options", "prefix"),
    [
        ({"members": ("pg2",)}, "--member pg2: expected NAME=ADDRESS"),
        ({"members": ("pg2=<address>",)}, "--member: <address> is a placeholder"),
        ({"address": "0.0.0.0"}, "--address: 0.0.0.0 is a wildcard"),  # noqa: S104 - refused
    ],
)
def test_unusable_option_is_a_usage_error(patroni: Path, tmp_path: Path, options: dict[str, Any], prefix: str) -> None:
    with pytest.raises(UsageError, match=f"^{prefix}"):
        complete_draft(InitOptions("pg1", sources=(patroni,), **options), tmp_path)


def test_an_option_never_merges_two_nodes(patroni: Path, tmp_path: Path) -> None:
    init_options = InitOptions("pg1", sources=(patroni,), members=("a=192.0.2.12", "b=192.0.2.12"), witnesses=("w=192.0.2.11",))
    apis = {name: node["api"] for name, node in complete_draft(init_options, tmp_path).nodes().items()}
    assert apis == {"pg1": "192.0.2.11:8008", "a": "192.0.2.12:8480", "b": "192.0.2.12:8481", "w": "192.0.2.11:8480"}


def test_invalid_yaml_in_answers_is_reported_with_its_line(tmp_path: Path) -> None:
    answers = tmp_path / "answers.yaml"
    answers.write_text("groups: [")
    with pytest.raises(ConfigurationError, match=r"answers\.yaml:1: "):
        complete_draft(InitOptions("pg1", answers=answers), tmp_path)


def test_answer_with_an_unset_variable_is_an_error(tmp_path: Path) -> None:
    answers = tmp_path / "answers.yaml"
    answers.write_text(
        "groups:\n  shop: {engine: postgres, members: {a: {}}, max_lag: ${NOWHERE_SET}}\n".replace("${NOWHERE_SET}", '"${NOWHERE_SET}"')
    )
    with pytest.raises(
        ConfigurationError, match=r"answers\.yaml:2: groups\.shop\.max_lag: the environment variable NOWHERE_SET is not set"
    ):
        complete_draft(InitOptions("pg1", answers=answers), tmp_path)


def test_repeated_witness_is_listed_once(patroni: Path, tmp_path: Path) -> None:
    init_options = InitOptions("pg1", sources=(patroni,), witnesses=("w1=192.0.2.13", "w1=192.0.2.13"))
    assert complete_draft(init_options, tmp_path).groups()["shop"]["witnesses"] == ["w1"]


def test_overlay_merges_mappings_recursively_and_replaces_lists() -> None:
    keys = {"a": {"b": 1, "c": {"d": 2}}, "e": [1]}
    overlay(keys, {"a": {"c": {"d": 3}}, "e": [2]})  # type: ignore[arg-type]
    assert keys == {"a": {"b": 1, "c": {"d": 3}}, "e": [2]}
