"""Tests that equivalent spellings, encodings and serialisations of a file give the same configuration."""

import codecs
import json
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from agent.configuration.effective import effective_configuration
from agent.configuration.engine_section import instance_of
from agent.configuration.loader import load, parse
from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Tree, read_document
from tests.unit.agent.configuration.conftest import Problems

FILE = """\
coordination:
  consul: {url: http://127.0.0.1:8500}
api: {private: true}
nodes:
  pg1: {address: "2001:db8::1", api: "[2001:db8::1]:8480", listen: "[::]:8480"}
  pg2: {address: 192.0.2.2, api: 192.0.2.2:8480, site: dfw}
  pg3: {api: 192.0.2.3:8480}
checks:
  consul: {type: consul, url: http://127.0.0.1:8500}
  gate: {type: postgres, dsn: host=127.0.0.1, every: 90s, level: deep, slow_after: 5s}
groups:
  pg-main:
    engine: postgres
    members:
      pg1: {}
      pg2: {}
    lease: {ttl: 5s}
    durability: sync
    max_lag: 16MiB
    follows_leader:
      - dns: {provider: rfc2136, name: db, zone: example.test, server: 192.0.2.53, ttl: 5, addresses: {pg1: ["2001:db8::1"]}}
    postgres: {data_dir: /srv/pg, socket_dir: /run/postgresql, port: 5433}
"""
EXPECTED = effective_configuration(parse(FILE, "f", {}))


def parse_with_replacement(old: str, new: str) -> Configuration:
    assert old in FILE
    return parse(FILE.replace(old, new), "f", {})


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("port: 5433", 'port: "5433"'),
        ("engine: postgres", "engine: Postgres"),
        ("type: postgres", "type: Postgres"),
        ("durability: sync", "durability: SYNC"),
        ("provider: rfc2136", "provider: RFC2136"),
        ("level: deep", "level: Deep"),
        ("private: true", "private: yes"),
        ("private: true", "private: True"),
        ("private: true", 'private: "true"'),
        ("every: 90s", "every: 1m30s"),
        ("every: 90s", "every: 90 s"),
        ("slow_after: 5s", "slow_after: 5 s"),
        ("ttl: 5,", "ttl: 5s,"),
        ("max_lag: 16MiB", "max_lag: 16 MiB"),
        ("consul: {url: http://127.0.0.1:8500", "consul: {url: 127.0.0.1:8500"),
        ("type: consul, url: http://127.0.0.1:8500", "type: consul, url: 127.0.0.1:8500"),
        ('address: "2001:db8::1"', 'address: "[2001:db8::1]"'),
        ('address: "2001:db8::1"', "address: [2001:db8::1]"),
        ('api: "[2001:db8::1]:8480"', "api: [2001:db8::1]:8480"),
        ('listen: "[::]:8480"', "listen: [::]:8480"),
        ("site: dfw}", "site: dfw}\t# in the north"),
        ("engine: postgres", "engine:\tpostgres \t # the kind"),
        ("engine: postgres\n", "engine: postgres\n\t\n\t# a comment\n"),
        ("lease: {ttl: 5s}", "lease:\n      #ttl: 5s"),
        ("members:\n      pg1: {}\n      pg2: {}", "members:\n      pg1:\n      pg2:"),
        ("members:\n      pg1: {}\n      pg2: {}", "members: [pg1, pg2]"),
        ("members:\n      pg1: {}\n      pg2: {}", "members:\n      - pg1\n      - pg2"),
        ("pg3: {api: 192.0.2.3:8480}\n", "pg3: {api: 192.0.2.3:8480}\ndefaults:\n"),
    ],
)
def test_alternative_spelling_gives_the_same_configuration(old: str, new: str) -> None:
    assert effective_configuration(parse_with_replacement(old, new)) == EXPECTED


@pytest.mark.parametrize(
    "content",
    [
        codecs.BOM_UTF8 + FILE.encode(),
        FILE.replace("\n", "\r\n").encode(),
        FILE.encode("utf-16"),
        codecs.BOM_UTF16_BE + FILE.replace("\n", "\r\n").encode("utf-16-be"),
        FILE.rstrip("\n").encode(),
        f"---\n{FILE}...\n".encode(),
    ],
    ids=["bom", "crlf", "utf16", "utf16be", "no newline", "document markers"],
)
def test_encoding_and_line_endings_do_not_change_the_configuration(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "quorate.yaml").write_bytes(content)
    assert effective_configuration(load(tmp_path / "quorate.yaml", {})) == EXPECTED


@pytest.mark.parametrize(
    "serialize",
    [
        lambda tree: json.dumps(tree, indent="\t"),
        lambda tree: yaml.safe_dump(tree, default_flow_style=True),
        lambda tree: yaml.safe_dump(as_text(tree), default_style='"'),
        lambda tree: yaml.safe_dump(as_text(tree), default_style="|"),
    ],
    ids=["json", "flow", "all in quotes", "all as blocks"],
)
def test_machine_generated_file_gives_the_same_configuration(serialize: Callable[[Tree], str]) -> None:
    """Templates, spreadsheets and inventories quote every value, or write the whole file as JSON."""
    text = (Path(__file__).parents[5] / "config/quorate.yaml").read_text()
    assert effective_configuration(parse(serialize(read_document(text, {}).values), "f", {})) == effective_configuration(
        parse(text, "f", {})
    )


def as_text(tree: Tree) -> Tree:
    if isinstance(tree, dict):
        return {key: as_text(value) for key, value in tree.items()}
    return [as_text(value) for value in tree] if isinstance(tree, list) else json.dumps(tree).strip('"')


def test_single_name_is_accepted_in_place_of_a_list() -> None:
    assert parse_with_replacement("level: deep", "level: deep, on: pg1").checks["gate"].on == ("pg1",)


def test_typographic_characters_are_kept_in_quotes_or_within_a_value() -> None:
    assert parse_with_replacement("site: dfw", 'site: "\u201cdfw\u201d\u00a0"').nodes["pg2"].site == "\u201cdfw\u201d\u00a0"
    assert parse_with_replacement("site: dfw", "site: rock \u2018n\u2019 roll").nodes["pg2"].site == "rock \u2018n\u2019 roll"


def test_empty_section_with_required_keys_is_an_error(problems: Problems) -> None:
    assert problems(FILE.replace("api: {private: true}", "api: {tls: }")) == (
        "3: api.tls: the key has no value; set one or remove the key",
    )


def test_members_given_as_a_list_inherit_the_group_keys() -> None:
    group = parse_with_replacement("members:\n      pg1: {}\n      pg2: {}", "members: [pg2, pg1]").groups["pg-main"]
    assert [(name, instance_of(group, name).port) for name in group.members] == [("pg2", 5433), ("pg1", 5433)]
