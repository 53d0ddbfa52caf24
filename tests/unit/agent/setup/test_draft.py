"""Tests merging several imported files into one draft."""

import pytest

from agent.setup.draft import Draft
from agent.setup.import_result import ImportResult, Keys
from agent.toolkit.errors import ConfigurationError


def member(name: str, **overrides: object) -> ImportResult:
    reading = ImportResult()
    reading.put(("nodes", name), {"address": f"192.0.2.{name[-1]}"})
    reading.put(("groups", "pg", "engine"), "postgres")
    reading.put(("groups", "pg", "members", name), {"port": 5432, "data_dir": "/srv/pg", **overrides})  # type: ignore[dict-item]
    return reading


def test_member_files_merge_into_one_group_with_shared_keys_factored_out() -> None:
    draft = Draft()
    for name, overrides in (("pg1", {"priority": 100}), ("pg2", {"priority": 100, "port": 5433})):
        draft.merge(member(name, **overrides), f"{name}.yml")
    draft.hoist_shared_keys()
    assert draft.groups()["pg"] == {
        "engine": "postgres",
        "members": {"pg1": {"port": 5432, "priority": 100}, "pg2": {"port": 5433, "priority": 100}},
        "postgres": {"data_dir": "/srv/pg"},
    }


def test_default_port_is_omitted() -> None:
    draft = Draft()
    draft.merge(member("pg1"), "a")
    draft.hoist_shared_keys()
    assert draft.groups()["pg"]["postgres"] == {"data_dir": "/srv/pg"}


def test_conflict_error_names_both_files() -> None:
    draft = Draft()
    draft.merge(ImportResult({"groups": {"pg": {"lease": {"ttl": "30s"}}}}), "a.yml")
    with pytest.raises(ConfigurationError, match=r"groups\.pg\.lease\.ttl: .*30s in a\.yml and 20s in b\.yml"):
        draft.merge(ImportResult({"groups": {"pg": {"lease": {"ttl": "20s"}}}}), "b.yml")


def test_conflicting_passwords_are_reported_without_revealing_them() -> None:
    draft = Draft()
    draft.merge(ImportResult(secrets={"admin.password": "one"}), "a.yml")
    with pytest.raises(ConfigurationError, match=r"admin\.password: a\.yml and b\.yml have different passwords") as caught:
        draft.merge(ImportResult(secrets={"admin.password": "two"}), "b.yml")
    assert "two" not in str(caught.value)


def test_partial_lists_from_several_files_are_combined() -> None:
    draft = Draft()
    for name in ("a", "b"):
        draft.merge(ImportResult({"sentinel": {"sentinels": [name, "c"]}}), name)
    assert draft.keys == {"sentinel": {"sentinels": ["a", "c", "b"]}}


def test_keepalived_vip_is_attached_to_the_only_database_group() -> None:
    vip: Keys = {"vip": {"address": "192.0.2.100/24"}}
    address = ImportResult({"nodes": {"lb": {}}, "groups": {"vi": {"engine": "service", "members": {"lb": {}}, "follows_leader": [vip]}}})
    draft = Draft()
    draft.merge(member("pg1"), "patroni.yml")
    draft.merge(address, "keepalived.conf")
    draft.attach_vips_to_database()
    assert draft.groups()["pg"]["follows_leader"] == [vip]
    assert [*draft.groups()] == ["pg"]
    assert [*draft.nodes()] == ["pg1"]


def test_renaming_a_node_updates_members_and_witnesses() -> None:
    draft = Draft()
    draft.merge(member("node-1"), "here")
    draft.groups()["pg"]["witnesses"] = ["node-1", "w"]
    draft.name_node_at("192.0.2.1", "pg1")
    assert [*draft.nodes()] == [*draft.groups()["pg"]["members"]] == ["pg1"]  # type: ignore[misc]
    assert draft.groups()["pg"]["witnesses"] == ["pg1", "w"]


def test_vip_group_named_like_the_database_is_merged_and_its_check_dropped() -> None:
    group: Keys = {"engine": "service", "service": {"health": ["is-primary"]}, "follows_leader": ["vip"]}
    draft = Draft()
    draft.merge(ImportResult({"checks": {"is-primary": {}}, "groups": {"pg": group}}), "keepalived.conf")
    draft.merge(member("pg1"), "patroni.yml")
    draft.attach_vips_to_database()
    assert (draft.groups()["pg"]["follows_leader"], draft.keys["checks"]) == (["vip"], {})
