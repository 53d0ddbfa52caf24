import pytest

from agent.configuration.group_spec import group_spec_of, local_node_name
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.decision.group import Candidacy, Durability, FenceLayer, OnCrash
from agent.decision.lease import Terms
from agent.toolkit.errors import ConfigurationError, UsageError
from tests.unit.agent.preconditions.running import failures


def test_group_is_converted_to_a_spec_for_the_decision_core(configuration: Configuration) -> None:
    spec = group_spec_of(configuration, "pg-main")
    assert (spec.name, spec.engine, spec.voters) == ("pg-main", "postgres", ("pg1", "pg2"))
    assert spec.members == {"pg1": Candidacy(100), "pg2": Candidacy(90)}
    assert (spec.terms, spec.renew_s, spec.patience_s) == (Terms(5.0, 0.5), 1.0, 10.0)
    assert (spec.durability, spec.on_crash, spec.max_lag_bytes) == (Durability.SYNC, OnCrash.FAILOVER, 1 << 20)
    assert (spec.restart_timeout_s, spec.sync_timeout_s, spec.cooldown_s) == (10.0, 3.0, 60.0)
    assert spec.required_fences == {FenceLayer.SEAL, FenceLayer.WATCHDOG}


@pytest.mark.parametrize(("yaml_text", "layers"), [("[]", set()), ("[seal, watchdog]", {FenceLayer.SEAL, FenceLayer.WATCHDOG})])
def test_explicit_fence_list_determines_the_required_fences(base: str, yaml_text: str, layers: set[FenceLayer]) -> None:
    text = base.replace("engine: postgres", f"engine: postgres\n    fence: {yaml_text}")
    assert group_spec_of(parse(text, "f", {}), "pg-main").required_fences == layers


@pytest.mark.parametrize(
    ("yaml_text", "holds"), [("", (False, True)), ("on_diverged: rejoin", (False, False)), ("on_diverged: hold", (True, False))]
)
def test_only_on_diverged_rejoin_discards_lost_writes(base: str, yaml_text: str, holds: tuple[bool, bool]) -> None:
    spec = group_spec_of(parse(base.replace("engine: postgres", f"engine: postgres\n    {yaml_text}"), "f", {}), "pg-main")
    assert (spec.holds_diverged, spec.holds_lost_writes) == holds


@pytest.mark.parametrize(
    ("engine", "members", "durability"),
    [
        ("postgres", "a: {}", "sync"),
        ("postgres", "a: {}, b: {}", "sync"),
        ("postgres", "a: {}, b: {}, c: {nosync: true}", "sync"),
        ("postgres", "a: {}, b: {nofailover: true, nosync: true}", "sync"),
        ("postgres", "a: {}, b: {nosync: true}", "async"),
        ("postgres", "a: {}, b: {nosync: true}, c: {priority: 0}", "async"),
        ("postgres", "a: {nosync: true}, b: {nosync: true}", "async"),
        ("redis", "a: {}, b: {}", "sync"),
        ("redis", "a: {}", "async"),
        ("redis", "a: {}, b: {nosync: true}", "async"),
    ],
)
def test_a_database_is_sync_by_default_unless_nosync_would_leave_no_failover(engine: str, members: str, durability: str) -> None:
    nodes = ", ".join(f"{name}: {{address: 192.0.2.{n}, api: '192.0.2.{n}:8480'}}" for n, name in enumerate("abc", 1))
    section = "postgres: {data_dir: /srv/pg, socket_dir: /run}" if engine == "postgres" else "redis: {data_dir: /srv/r, config_file: /r}"
    text = f"coordination: {{etcd: {{}}}}\nnodes: {{{nodes}}}\ngroups: {{main: {{engine: {engine}, members: {{{members}}}, {section}}}}}"
    assert parse(text, "f", {}).groups["main"].durability == durability


def with_keys(base: str, group: str, pg2: str = "") -> str:
    text = base.replace("engine: postgres", "engine: postgres" + "".join(f"\n    {key}" for key in group.split(", ")))
    return text.replace("priority: 90", f"priority: 90, {pg2}") if pg2 else text


def test_strict_mode_keeps_a_finite_timeout_for_replacing_a_standby(base: str) -> None:
    configuration = parse(with_keys(base, "durability: sync, sync_timeout: never", "noloadbalance: true"), "f", {})
    spec = group_spec_of(configuration, "pg-main")
    assert (spec.is_strict, spec.sync_timeout_s, spec.members["pg2"]) == (True, 3.0, Candidacy(90, noloadbalance=True))
    assert configuration.groups["pg-main"].model_dump(mode="json")["sync_timeout"] == "never"


@pytest.mark.parametrize(
    ("group", "pg2", "reason"),
    [
        ("durability: async, sync_timeout: never", "", "durability: sync"),
        ("durability: sync, sync_timeout: never", "nosync: true", "two members"),
        ("durability: sync, sync_timeout: never", "nofailover: true", "two members"),
        ("durability: sync, sync_timeout: forever", "", "write never"),
        ("durability: sync, sync_timeout: 0s", "", "write never"),
    ],
)
def test_a_sync_timeout_that_cannot_work_is_refused(base: str, group: str, pg2: str, reason: str) -> None:
    with pytest.raises(ConfigurationError, match=f"groups.pg-main.sync_timeout: .*{reason}") as caught:
        parse(with_keys(base, group, pg2), "f", {})
    assert len(caught.value.problems) == 1


@pytest.mark.parametrize(("durability", "count"), [("sync", 1), ("async", 0)])
async def test_nosync_that_leaves_no_candidate_is_a_warning(base: str, durability: str, count: int) -> None:
    found = await failures(parse(with_keys(base, f"durability: {durability}", "nosync: true"), "f", {}), "", "configuration")
    assert [result.name for result in found] == ["synchronous_candidate"] * count


def test_unknown_group_error_suggests_the_closest_name(configuration: Configuration) -> None:
    with pytest.raises(UsageError, match=r"unknown group pgmain \(did you mean pg-main\?\)"):
        group_spec_of(configuration, "pgmain")


@pytest.mark.parametrize(
    ("option", "environment", "hostname", "node"),
    [
        ("pg1", {"QUORATE_NODE": "pg2"}, "pg2", "pg1"),
        (None, {"QUORATE_NODE": "pg2"}, "pg1", "pg2"),
        (None, {"QUORATE_NODE": ""}, "pg1", "pg1"),
        (None, {}, "pg1", "pg1"),
        (None, {}, "PG2.example.test", "pg2"),
    ],
)
def test_local_node_name_comes_from_the_option_then_the_environment_then_the_host_name(
    configuration: Configuration, option: str | None, environment: dict[str, str], hostname: str, node: str
) -> None:
    assert local_node_name(configuration, option, environment, hostname) == node


def test_unknown_node_option_is_a_usage_error(configuration: Configuration) -> None:
    with pytest.raises(UsageError, match=r"gp1 in --node \(did you mean pg1\?\)"):
        local_node_name(configuration, "gp1", {}, "pg1")


def test_unknown_node_in_variable_or_host_name_is_a_configuration_error(configuration: Configuration) -> None:
    with pytest.raises(ConfigurationError, match=r"zzz in QUORATE_NODE; .* pg1, pg2"):
        local_node_name(configuration, None, {"QUORATE_NODE": "zzz"}, "pg1")
    with pytest.raises(ConfigurationError, match=r"host name zzz .*pg1, pg2.* --node or QUORATE_NODE"):
        local_node_name(configuration, None, {}, "zzz")
