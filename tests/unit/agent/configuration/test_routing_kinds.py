import json
import subprocess
import sys

import pytest
from pydantic import ValidationError

from actions.dns.consul import ConsulOptions
from actions.loading import Package, known_kinds
from actions.proxies.haproxy import HAProxyOptions, Others
from agent.configuration.model import FollowsLeaderEntry
from agent.configuration.parsing.error_messages import known_keys
from agent.configuration.routing_kinds import OptionsOf

HAPROXY = {"sockets": ["/run/haproxy/admin.sock"], "backend": "pg-main", "others": "drain"}


def test_routing_entry_has_keys_for_vip_hook_dns_and_each_proxy_type() -> None:
    assert tuple(FollowsLeaderEntry.model_fields) == ("vip", "hook", "dns", *known_kinds(Package.PROXIES))


@pytest.mark.parametrize(
    "read", [FollowsLeaderEntry.model_validate, lambda raw: FollowsLeaderEntry.model_validate_json(json.dumps(raw), strict=True)]
)
def test_routing_entry_is_parsed_with_the_model_of_its_type(read: type[FollowsLeaderEntry]) -> None:
    proxy = getattr(read({"haproxy": HAPROXY}), "haproxy")  # noqa: B009 - the field is added dynamically, so type checkers do not know it
    assert isinstance(proxy, HAProxyOptions)
    assert (proxy.sockets, proxy.others) == (("/run/haproxy/admin.sock",), Others.DRAIN)
    assert isinstance(read({"dns": {"provider": "consul", "name": "db"}}).dns, ConsulOptions)
    assert FollowsLeaderEntry.model_validate({"haproxy": proxy}) == read({"haproxy": HAPROXY})
    assert read({"haproxy": HAPROXY}).model_dump(mode="json", exclude_none=True)["haproxy"]["timeout"] == "2s"


@pytest.mark.parametrize(
    ("raw", "kind", "location"),
    [
        ({"haproxy": {**HAPROXY, "sockets": ["x"]}}, "value_error", ("haproxy", "sockets", 0)),
        ({"dns": {"provider": "consul"}}, "missing", ("dns", "name")),
        ({"dns": {"name": "db"}}, "union_tag_not_found", ("dns",)),
        ({"dns": {"provider": ["consul"], "name": "db"}}, "union_tag_invalid", ("dns",)),
        ({"dns": "db"}, "model_attributes_type", ("dns",)),
        ({"nowhere": {}}, "extra_forbidden", ("nowhere",)),
    ],
)
def test_invalid_routing_entry_is_reported_at_its_key(raw: dict[str, object], kind: str, location: tuple[str | int, ...]) -> None:
    with pytest.raises(ValidationError) as caught:
        FollowsLeaderEntry.model_validate(raw)
    assert (kind, location) in [(error["type"], error["loc"]) for error in caught.value.errors()]


def test_known_keys_include_the_options_of_each_routing_type() -> None:
    assert set(known_keys(FollowsLeaderEntry, ("haproxy",))) == set(HAProxyOptions.model_fields)
    assert {"tsig_file", "zone_id"} <= set(known_keys(FollowsLeaderEntry, ("dns",)))
    assert OptionsOf(Package.PROXIES, "haproxy").models() == (HAProxyOptions,)


@pytest.mark.extended
def test_only_routing_types_named_in_the_file_are_imported() -> None:
    script = (
        "import sys; from agent.configuration.model import FollowsLeaderEntry\n"
        f"FollowsLeaderEntry.model_validate({{'haproxy': {HAPROXY!r}}})\n"
        "from actions.loading import Package, known_kinds\n"
        "print([module for folder in Package for module in known_kinds(folder).values() if module in sys.modules])"
    )
    output = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True, timeout=240).stdout
    assert output == "['actions.proxies.haproxy']\n"
