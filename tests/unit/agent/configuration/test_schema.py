import json
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from agent.configuration.model import Configuration
from agent.configuration.schema import schema
from agent.configuration.sections.instances import INSTANCES
from checks.loading import known_kinds, load_kind

COMMITTED = Path(__file__).parents[4] / "config/schema.json"

cached_schema = cache(schema)


def walk(value: Any) -> Iterator[dict[str, Any]]:
    if isinstance(value, dict):
        yield value
        children = list(value.values())
    else:
        children = value if isinstance(value, list) else []
    for item in children:
        yield from walk(item)


def test_the_committed_schema_is_the_generated_one() -> None:
    assert json.loads(COMMITTED.read_text()) == cached_schema(), "regenerate it: quorate config schema > config/schema.json"


def test_every_schema_reference_has_a_definition() -> None:
    document = cached_schema()
    used = {part["$ref"].removeprefix("#/$defs/") for part in walk(document) if "$ref" in part}
    assert used <= set(document["$defs"])


def test_schema_lists_every_model_key_and_forbids_others() -> None:
    document = cached_schema()
    assert set(document["properties"]) == set(Configuration.model_fields)
    for engine, model in INSTANCES.items():
        assert set(model.model_fields) <= set(document["$defs"]["Member"]["properties"])
        assert set(document["$defs"][f"engine_{engine}"]["properties"]) == set(model.model_fields)
    assert all(part["additionalProperties"] is False for part in walk(document) if "properties" in part and "additionalProperties" in part)


def test_schema_selects_check_options_by_type() -> None:
    document = cached_schema()
    entry = document["$defs"]["CheckEntry"]
    assert entry["properties"]["type"]["enum"] == list(known_kinds())
    for kind, branch in zip(known_kinds(), entry["allOf"], strict=True):
        assert branch["if"]["properties"]["type"] == {"const": kind}
        definition = document["$defs"][branch["then"]["$ref"].removeprefix("#/$defs/")]
        assert {
            "type",
            "level",
            "on",
            "every",
            "requires",
            "severity",
            "labels",
            "objective",
            *load_kind(kind).options_model.model_fields,
        } == set(definition["properties"]) - {
            "timeout",
            "rise",
            "fall",
        }
        assert set(definition["properties"]["level"]["enum"]) == {level.value for level in load_kind(kind).levels}


def test_schema_describes_durations_sizes_and_their_defaults_as_strings_with_units() -> None:
    document = cached_schema()
    lease = document["$defs"]["Lease"]["properties"]
    assert lease["ttl"]["type"] == "string"
    assert lease["ttl"]["default"] == "5s"
    assert document["$defs"]["Group"]["properties"]["max_lag"]["default"] == "1MiB"
    assert document["$defs"]["check_postgres"]["properties"]["slow_after"]["default"] == "5s"
    for part in walk(document):
        if isinstance(part.get("default"), str) and "pattern" in part:
            assert re.search(part["pattern"], part["default"])


def test_schema_contains_no_null() -> None:
    assert "null" not in json.dumps(cached_schema()).lower()
