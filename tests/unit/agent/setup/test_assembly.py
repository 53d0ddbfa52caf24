"""Tests that the operator's options and answers override detected and imported values."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from agent.setup import assembly
from agent.setup.assembly import InitOptions, overlay
from agent.setup.draft import Draft
from agent.toolkit.errors import ConfigurationError, UsageError

PATRONI = "scope: shop\nname: pg1\npostgresql: {connect_address: 192.0.2.11, data_dir: /srv/pg}\n"


@pytest.fixture
def patroni(tmp_path: Path) -> Path:
    file = tmp_path / "patroni.yml"
    file.write_text(PATRONI)
    return file


def whole(wishes: InitOptions, folder: Path) -> Draft:
    draft, _ = assembly.discover(wishes)
    assembly.complete(draft, wishes, folder)
    return draft


def test_members_witnesses_consul_and_an_address_are_added(patroni: Path, tmp_path: Path) -> None:
    wishes = InitOptions("pg1", sources=(patroni,), members=("pg2=192.0.2.12",), witnesses=("w1=192.0.2.13", "w2=192.0.2.14"))
    group = whole(wishes, tmp_path).groups()["shop"]
    assert [*group["members"]] == ["pg1", "pg2"]
    assert group["witnesses"] == ["w1", "w2"]
    wishes = InitOptions("pg1", sources=(patroni,), consul=("http://192.0.2.9:8500",), vip="192.0.2.100/24")
    draft = whole(wishes, tmp_path)
    assert draft.keys["coordination"] == {"consul": {"url": "http://192.0.2.9:8500"}}
    assert draft.groups()["shop"]["follows_leader"] == [{"vip": {"address": "192.0.2.100/24"}}]


def test_a_group_of_one_is_told_that_nobody_can_take_over(patroni: Path, tmp_path: Path) -> None:
    """A patroni.yml names only its own host, and the resulting file is valid, so only this remark points out the problem."""
    _, (group, remark) = whole(InitOptions("pg1", sources=(patroni,)), tmp_path).remarks
    assert (group, remark.setting) == ("shop", "members")
    assert remark.sentence.startswith("pg1 is the only member")
    assert "--member" in remark.sentence
    remarks = whole(InitOptions("pg1", sources=(patroni,), members=("pg2=192.0.2.12",)), tmp_path).remarks
    assert [remark.setting for _, remark in remarks] == ["bootstrap.dcs"]


def test_answers_hold_whatever_a_file_says(patroni: Path, tmp_path: Path) -> None:
    answers = tmp_path / "answers.yaml"
    answers.write_text("groups: {shop: {lease: {ttl: 3s, renew: 1s}, postgres: {data_dir: /other}}}\n")
    group = whole(InitOptions("pg1", sources=(patroni,), answers=answers), tmp_path).groups()["shop"]
    assert group["lease"] == {"ttl": "3s", "renew": "1s"}
    assert group["postgres"]["data_dir"] == "/other"


@pytest.mark.parametrize(
    ("options", "start"),
    [
        ({"members": ("pg2",)}, "--member pg2: expected NAME=ADDRESS"),
        ({"members": ("pg2=<address>",)}, "--member: <address> is a placeholder"),
        ({"address": "0.0.0.0"}, "--address: 0.0.0.0 is a wildcard"),  # noqa: S104 - refused
    ],
)
def test_an_unusable_option_is_one_line(patroni: Path, tmp_path: Path, options: dict[str, Any], start: str) -> None:
    with pytest.raises(UsageError, match=f"^{start}"):
        whole(InitOptions("pg1", sources=(patroni,), **options), tmp_path)


def test_an_option_never_merges_two_nodes(patroni: Path, tmp_path: Path) -> None:
    wishes = InitOptions("pg1", sources=(patroni,), members=("a=192.0.2.12", "b=192.0.2.12"), witnesses=("w=192.0.2.11",))
    apis = {name: node["api"] for name, node in whole(wishes, tmp_path).nodes().items()}
    assert apis == {"pg1": "192.0.2.11:8008", "a": "192.0.2.12:8480", "b": "192.0.2.12:8481", "w": "192.0.2.11:8480"}


def test_answers_that_are_no_yaml_name_their_line(tmp_path: Path) -> None:
    answers = tmp_path / "answers.yaml"
    answers.write_text("groups: [")
    with pytest.raises(ConfigurationError, match=r"answers\.yaml:1: "):
        whole(InitOptions("pg1", answers=answers), tmp_path)


def test_an_answer_that_cannot_be_read_is_not_written(tmp_path: Path) -> None:
    answers = tmp_path / "answers.yaml"
    answers.write_text(
        "groups:\n  shop: {engine: postgres, members: {a: {}}, max_lag: ${NOWHERE_SET}}\n".replace("${NOWHERE_SET}", '"${NOWHERE_SET}"')
    )
    with pytest.raises(
        ConfigurationError, match=r"answers\.yaml:2: groups\.shop\.max_lag: the environment variable NOWHERE_SET is not set"
    ):
        whole(InitOptions("pg1", answers=answers), tmp_path)


def test_who_votes_already_is_named_once(patroni: Path, tmp_path: Path) -> None:
    wishes = InitOptions("pg1", sources=(patroni,), witnesses=("w1=192.0.2.13", "w1=192.0.2.13"))
    assert whole(wishes, tmp_path).groups()["shop"]["witnesses"] == ["w1"]


def test_an_overlay_goes_as_deep_as_it_says() -> None:
    keys = {"a": {"b": 1, "c": {"d": 2}}, "e": [1]}
    overlay(keys, {"a": {"c": {"d": 3}}, "e": [2]})  # type: ignore[arg-type]
    assert keys == {"a": {"b": 1, "c": {"d": 3}}, "e": [2]}
