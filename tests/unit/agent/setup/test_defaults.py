"""Tests the defaults that are added to a quorate.yaml beyond what the imported files contain."""

from pathlib import Path

from agent.configuration.loader import parse
from agent.setup import defaults
from agent.setup.draft import Draft
from agent.setup.import_result import ImportResult
from agent.setup.render import render_configuration


def draft_of(engine: str, **section: object) -> Draft:
    draft = Draft()
    members = {"a": {}, "b": {}}
    keys = {
        "nodes": {"a": {"address": "192.0.2.1", "api": "192.0.2.1:8480"}, "b": {"address": "192.0.2.2", "api": "192.0.2.2:8480"}},
        "groups": {"g": {"engine": engine, "members": members, engine: section}},
    }
    draft.merge(ImportResult(keys), "here")  # type: ignore[arg-type]
    return draft


def test_defaults_make_a_postgres_group_complete(tmp_path: Path) -> None:
    draft = draft_of("postgres", data_dir="/srv/pg")
    defaults.add_defaults(draft, tmp_path)
    configuration = parse(render_configuration(draft.keys), "quorate.yaml", {})
    assert configuration.coordination.consul is not None
    assert {"monitor.password", "replication.password", "rewind.password", "peer.key", "operator.token", "tokens.yaml"} == set(
        draft.secrets
    )


def test_a_second_run_changes_no_secret(tmp_path: Path) -> None:
    (tmp_path / "monitor.password").write_text("earlier\n")
    draft = draft_of("postgres", data_dir="/srv/pg")
    defaults.add_defaults(draft, tmp_path)
    assert draft.secrets["monitor.password"] == "earlier"


def test_sentinel_only_configuration_needs_no_consul(tmp_path: Path) -> None:
    draft = draft_of("sentinel", sentinels=["192.0.2.1:26379"])
    defaults.add_defaults(draft, tmp_path)
    assert parse(render_configuration(draft.keys), "quorate.yaml", {}).coordination.local is not None
