from agent.configuration.engine_section import instance_of, seen_from
from agent.configuration.loader import parse
from agent.routing.endpoint_builder import local_leader


def test_other_nodes_use_the_published_port(base: str) -> None:
    text = base.replace("{port: 5433, data_dir: /srv/pg1}", "{port: 5432, published_port: 15432, data_dir: /srv/pg1}")
    configuration = parse(text, "f", {})
    ports = {
        node: [instance_of(seen_from(configuration, node).groups["pg-main"], name).port for name in ("pg1", "pg2")]
        for node in ("pg1", "pg2")
    }
    assert ports == {"pg1": [5432, 5434], "pg2": [15432, 5434]}
    assert local_leader(seen_from(configuration, "pg1"), "pg-main", "pg1").port == 15432, "clients also connect from outside"


def test_containers_on_one_host_may_use_the_same_internal_port(base: str) -> None:
    both = base.replace("port: 5433", "port: 5432, published_port: 5433").replace("port: 5434", "port: 5432, published_port: 5434")
    assert parse(both, "f", {})


def test_configuration_is_unchanged_without_a_published_port(base: str) -> None:
    configuration = parse(base, "f", {})
    assert seen_from(configuration, "pg1") == configuration
