"""Tests merging several imported files into one draft."""

from __future__ import annotations

import pytest

from agent.setup.draft import Draft
from agent.setup.reading import ImportResult, Keys
from agent.toolkit.errors import ConfigurationError


def member(name: str, **own: object) -> ImportResult:
    reading = ImportResult()
    reading.put(("nodes", name), {"address": f"192.0.2.{name[-1]}"})
    reading.put(("groups", "pg", "engine"), "postgres")
    reading.put(("groups", "pg", "members", name), {"port": 5432, "data_dir": "/srv/pg", **own})  # type: ignore[dict-item]
    return reading


def test_the_files_of_all_members_make_one_group_that_says_each_thing_once() -> None:
    draft = Draft()
    for name, own in (("pg1", {"priority": 100}), ("pg2", {"priority": 100, "port": 5433})):
        draft.merge(member(name, **own), f"{name}.yml")
    draft.hoist_shared_keys()
    assert draft.groups()["pg"] == {
        "engine": "postgres",
        "members": {"pg1": {"port": 5432, "priority": 100}, "pg2": {"port": 5433, "priority": 100}},
        "postgres": {"data_dir": "/srv/pg"},
    }


def test_a_usual_port_is_not_said() -> None:
    draft = Draft()
    draft.merge(member("pg1"), "a")
    draft.hoist_shared_keys()
    assert draft.groups()["pg"]["postgres"] == {"data_dir": "/srv/pg"}


def test_a_contradiction_names_both_files() -> None:
    draft = Draft()
    draft.merge(ImportResult({"groups": {"pg": {"lease": {"ttl": "30s"}}}}), "a.yml")
    with pytest.raises(ConfigurationError, match=r"groups\.pg\.lease\.ttl: .*30s in a\.yml and 20s in b\.yml"):
        draft.merge(ImportResult({"groups": {"pg": {"lease": {"ttl": "20s"}}}}), "b.yml")


def test_two_passwords_for_one_login_are_a_contradiction_without_them() -> None:
    draft = Draft()
    draft.merge(ImportResult(secrets={"admin.password": "one"}), "a.yml")
    with pytest.raises(ConfigurationError, match=r"admin\.password: a\.yml and b\.yml have different passwords") as caught:
        draft.merge(ImportResult(secrets={"admin.password": "two"}), "b.yml")
    assert "two" not in str(caught.value)


def test_lists_of_which_each_knows_a_part_add_up() -> None:
    draft = Draft()
    for own in ("a", "b"):
        draft.merge(ImportResult({"sentinel": {"sentinels": [own, "c"]}}), own)
    assert draft.keys == {"sentinel": {"sentinels": ["a", "c", "b"]}}


def test_an_address_that_moved_beside_one_database_moves_with_it() -> None:
    vip: Keys = {"vip": {"address": "192.0.2.100/24"}}
    address = ImportResult({"nodes": {"lb": {}}, "groups": {"vi": {"engine": "service", "members": {"lb": {}}, "follows_leader": [vip]}}})
    draft = Draft()
    draft.merge(member("pg1"), "patroni.yml")
    draft.merge(address, "keepalived.conf")
    draft.attach_vips_to_database()
    assert draft.groups()["pg"]["follows_leader"] == [vip]
    assert [*draft.groups()] == ["pg"]
    assert [*draft.nodes()] == ["pg1"]


def test_a_person_may_call_a_node_otherwise() -> None:
    draft = Draft()
    draft.merge(member("node-1"), "here")
    draft.groups()["pg"]["witnesses"] = ["node-1", "w"]
    draft.name_node_at("192.0.2.1", "pg1")
    assert [*draft.nodes()] == [*draft.groups()["pg"]["members"]] == ["pg1"]  # type: ignore[misc]
    assert draft.groups()["pg"]["witnesses"] == ["pg1", "w"]


def test_the_address_may_be_called_as_its_database_and_its_script_goes() -> None:
    group: Keys = {"engine": "service", "service": {"health": ["is-primary"]}, "follows_leader": ["vip"]}
    draft = Draft()
    draft.merge(ImportResult({"checks": {"is-primary": {}}, "groups": {"pg": group}}), "keepalived.conf")
    draft.merge(member("pg1"), "patroni.yml")
    draft.attach_vips_to_database()
    assert (draft.groups()["pg"]["follows_leader"], draft.keys["checks"]) == (["vip"], {})
