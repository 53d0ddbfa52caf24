import os
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.configuration.effective import effective_configuration
from agent.configuration.engine_section import instance_of
from agent.configuration.loader import MAX_FILE_BYTES, load, parse
from agent.configuration.model import Configuration, FollowsLeaderEntry
from agent.toolkit.errors import ConfigurationError
from checks.loading import known_kinds

BAD = sorted((Path(__file__).parent / "bad").glob("*.yaml"))
SECRET = "hunter2"
Problems = Callable[[str], tuple[str, ...]]
REPOSITORY = Path(__file__).parents[4]


def test_every_bad_example_has_an_expected_file() -> None:
    assert len(BAD) >= 80
    assert {file.stem for file in BAD} == {file.stem for file in (Path(__file__).parent / "bad").glob("*.expected")}


@pytest.mark.parametrize("file", BAD, ids=lambda file: str(file.stem))
def test_bad_example_gives_exactly_the_expected_errors(file: Path) -> None:
    with pytest.raises(ConfigurationError) as caught:
        parse(file.read_text(), file.name, {"WORD": SECRET})
    *routing_keys, last = FollowsLeaderEntry.model_fields
    expected = file.with_suffix(".expected").read_text().replace("{KINDS}", ", ".join(known_kinds()))
    expected = expected.replace("{FOLLOWERS}", f"{', '.join(routing_keys)} and {last}")
    assert "\n".join(caught.value.problems) + "\n" == expected
    for problem in caught.value.problems:
        assert re.match(rf"{file.name}:[1-9][0-9]*: \S", problem)
        assert "\n" not in problem
        assert SECRET not in problem
        assert not re.search(
            r"(?i)pydantic|input should|extra inputs|field required|value error|dictionary|tuple|nonetype|str\b|int\b", problem
        )


def test_valid_file_with_a_byte_order_mark_loads(tmp_path: Path, base: str) -> None:
    file = tmp_path / "quorate.yaml"
    file.write_text("\ufeff" + base)
    configuration = load(file, {})
    assert list(configuration.nodes) == ["pg1", "pg2"]
    assert configuration.groups["pg-main"].members["pg2"].priority == 90


EXAMPLE_PATTERNS = ("quorate.yaml", "catalog/*.yaml", "examples/*/quorate.yaml")
FILES = sorted(file for pattern in EXAMPLE_PATTERNS for file in (REPOSITORY / "config").glob(pattern))


def test_shipped_examples_are_found() -> None:
    directories = {str(file.parent.relative_to(REPOSITORY / "config")) for file in FILES}
    assert {".", "catalog", "examples/postgres-local-demo", "examples/postgres-single-host", "examples/postgres-three-hosts"} <= directories


@pytest.mark.parametrize("file", FILES, ids=lambda file: str(file.relative_to(REPOSITORY)))
def test_the_examples_load_and_name_the_schema(file: Path) -> None:
    first = file.read_text().splitlines()[0]
    match = re.fullmatch(r"# yaml-language-server: \$schema=(\S+)", first)
    assert match is not None
    assert (file.parent / match[1]).resolve() == REPOSITORY / "config/schema.json"
    assert isinstance(load(file, {}), Configuration)


def single_error(path: Path) -> str:
    with pytest.raises(ConfigurationError) as caught:
        load(path, {})
    assert len(caught.value.problems) == 1
    assert "\n" not in caught.value.problems[0]
    return caught.value.problems[0]


def test_missing_file_gives_one_error(tmp_path: Path) -> None:
    assert single_error(tmp_path / "none.yaml") == f"cannot read {tmp_path}/none.yaml: No such file or directory"


def test_directory_and_pipe_are_rejected_as_not_regular_files(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    assert single_error(tmp_path) == f"{tmp_path} is not a regular file"
    assert single_error(tmp_path / "pipe") == f"{tmp_path}/pipe is not a regular file"


def test_unreadable_file_gives_one_error(tmp_path: Path) -> None:
    file = tmp_path / "loop.yaml"
    file.symlink_to(file)
    assert single_error(file).startswith(f"cannot read {file}: ")


def test_oversized_file_gives_one_error(tmp_path: Path) -> None:
    file = tmp_path / "big.yaml"
    file.write_bytes(b"#" * (MAX_FILE_BYTES + 1))
    assert single_error(file).startswith(f"{file} is larger than 1 MiB")


@pytest.mark.extended
def test_size_limit_allows_about_3300_checks(tmp_path: Path, base: str) -> None:
    def with_checks(count: int) -> Path:
        file = tmp_path / "many.yaml"
        check = "type: http, url: 'http://127.0.0.1:8080/some/path/of/{}'"
        file.write_text(base + "checks:\n" + "".join(f"  check-{n}: {{{check.format(n)}}}\n" for n in range(count)))
        return file

    assert len(load(with_checks(3300), {}).checks) == 3300
    assert single_error(with_checks(4000)).endswith("(more than 20000 keys and values after expanding anchors, or about 3300 checks)")


def test_invalid_utf8_is_reported_with_its_line(tmp_path: Path) -> None:
    file = tmp_path / "latin.yaml"
    file.write_bytes(b"nodes:\n  pg1: {site: M\xfcnchen}\n")
    assert single_error(file).startswith(f"{file}:2: invalid UTF-8")


def test_text_values_are_kept_as_written(base: str) -> None:
    yaml_text = base.replace("8481}", "8481, site: 12:30}").replace("8482}", "8482, site: 007}")
    sites = [node.site for node in parse(yaml_text, "f", {}).nodes.values()]
    assert sites == ["12:30", "007"]


@pytest.mark.parametrize("yaml_text", ["12", "true", "0.50"])
def test_unquoted_number_or_boolean_is_accepted_for_a_text_key(base: str, yaml_text: str) -> None:
    assert parse(base.replace("8481}", f"8481, site: {yaml_text}}}"), "f", {}).nodes["pg1"].site == yaml_text


def test_a_password_of_digits_from_the_environment_is_text(base: str) -> None:
    text = base.replace("socket_dir:", 'admin: {user: postgres, password: "${PASSWORD}"}, socket_dir:')
    configuration = parse(text, "f", {"PASSWORD": "12345678"})
    assert "12345678" not in repr(configuration)


def test_invalid_node_does_not_cause_errors_in_references_to_it(base: str, problems: Problems) -> None:
    text = base.replace("pg2: {api: 127.0.0.1:8482}", "pg2: {api: 127.0.0.1:8482, sit: x}\n  pg3: 5")
    assert [line.partition(": ")[2] for line in problems(text + "    witnesses: [pg3]\n")] == [
        "nodes.pg2.sit: unknown key (did you mean site?)",
        "nodes.pg3: expected keys and values, not '5'",
    ]


@pytest.mark.parametrize(
    ("old", "new", "error_path"),
    [
        ("local: {path: /var/lib/quorate/coordination.sqlite}", "local: {path: relative}", "coordination.local.path"),
        ("local: {path: /var/lib/quorate/coordination.sqlite}", "local: {path: }", "coordination.local.path"),
        ("    postgres: {socket_dir: /run/postgresql}", "    postgres: 5", "groups.pg-main.postgres"),
        ("engine: postgres", "engine: postgres\n    lease: {ttl: 5, renew: 4s}", "groups.pg-main.lease.ttl"),
        ("engine: postgres", "engine: postgres\n    lease: {ttl: 500s, renew: 1s}\n    cooldown: 5", "groups.pg-main.cooldown"),
        ("pg2: {api: 127.0.0.1:8482}", "pg2: {api: 5}", "nodes.pg2.api"),
        ("port: 5434", "port: x", "groups.pg-main.members.pg2.port"),
        ("priority: 90}", "priority: x}", "groups.pg-main.members.pg2.priority"),
    ],
)
def test_one_mistake_is_reported_once(base: str, problems: Problems, old: str, new: str, error_path: str) -> None:
    assert old in base
    assert [line.split(": ")[1] for line in problems(base.replace(old, new))] == [error_path]


# ------------------------------------------------------------------ fuzzing: any text either loads or gives well-formed errors

SEEDS = [file.read_text() for file in sorted((Path(__file__).parent / "bad").glob("*.yaml"))]
SEEDS += [(REPOSITORY / "config/quorate.yaml").read_text()]
SEEDS += [file.read_text() for file in sorted((REPOSITORY / "config/examples").glob("*/quorate.yaml"))]
TOKENS = [
    "{",
    "}",
    "[",
    "]",
    ": ",
    ", ",
    "- ",
    "\n",
    "  ",
    "*a",
    "&a ",
    "!!int ",
    '"',
    "'",
    "#",
    "|",
    ">",
    "%",
    "~",
    "<<: ",
    "${X}",
    "$${",
    "${",
    "?",
    "\t",
]
TOKENS += [
    "true",
    "NO",
    "0755",
    "12:30",
    "5s",
    "1e9",
    "-1",
    "9" * 30,
    ".inf",
    "\x00",
    "\ud800",
    "\U0001f600",
    '"\\x00"',
    "---\n",
    "pg1",
    "on",
    "null",
    "[[[",
]
ENVIRONMENT = {"X": "5432", "QUORATE_DEMO": "/tmp/\udcff"}


@st.composite
def mutated(draw: st.DrawFn) -> str:
    text = draw(st.sampled_from(SEEDS))
    for _ in range(draw(st.integers(1, 6))):
        start = draw(st.integers(0, len(text)))
        length = draw(st.sampled_from([0, 0, 1, 2, 5, 20]))
        text = text[:start] + draw(st.sampled_from(TOKENS) | st.text(max_size=4)) + text[start + length :]
    return text


@st.composite
def one_value_changed(draw: st.DrawFn) -> str:
    """Replace a value with one of another type. The result is valid YAML, so it reaches the validation."""
    lines = draw(st.sampled_from(SEEDS)).splitlines()
    index = draw(st.integers(0, len(lines) - 1))
    replacements = st.sampled_from(["5", "true", "[]", "{}", "[1, {a: b}]", "{a: [b]}", "x", "''", "&z {<<: *z}", "12:30", "${X}", "-0.5"])
    lines[index] = re.sub(r": [^,{}\[\]]+", lambda _: ": " + draw(replacements), lines[index], count=draw(st.integers(1, 3)))
    return "\n".join(lines) + "\n"


def assert_loads_or_reports_errors(text: str) -> None:
    try:
        configuration = parse(text, "quorate.yaml", ENVIRONMENT)
    except ConfigurationError as error:
        problems = error.problems
    else:
        effective_configuration(configuration)
        for group in configuration.groups.values():
            for node in group.members:
                instance_of(group, node)
        return
    assert problems
    for problem in problems:
        assert re.fullmatch(r"quorate\.yaml:[1-9][0-9]*: [^\n\r]+", problem), problem
        assert len(problem) < 700
        assert problem.isprintable()


@pytest.mark.extended
@given(mutated())
def test_mutated_text_loads_or_gives_well_formed_errors(text: str) -> None:
    assert_loads_or_reports_errors(text)


@given(one_value_changed())
def test_changed_value_loads_or_gives_well_formed_errors(text: str) -> None:
    assert_loads_or_reports_errors(text)


@given(st.text(max_size=200))
def test_arbitrary_text_loads_or_gives_well_formed_errors(text: str) -> None:
    assert_loads_or_reports_errors(text)


def test_file_with_only_checks_describes_one_node() -> None:
    configuration = parse("state_dir: /srv/q\nchecks: {db: {type: tcp, address: 'db:5432'}}\n", "f", {})
    assert {name: node.api for name, node in configuration.nodes.items()} == {"local": "127.0.0.1:8480"}
    assert str(configuration.coordination.local.path) == "/srv/q/_coordination/coordination.sqlite"
    with pytest.raises(ConfigurationError, match="coordination"):
        parse("nodes: {a: {}, b: {api: '127.0.0.1:8481'}}\nchecks: {db: {type: tcp, address: 'db:5432'}}\n", "f", {})
