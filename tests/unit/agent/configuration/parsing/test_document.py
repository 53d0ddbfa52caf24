import pytest

from agent.configuration.parsing.document import (
    MAX_VALUES,
    Document,
    Path,
    Tree,
    UnreadableDocument,
    dotted_path,
    expand,
    looks_like_a_key,
    read_document,
)


def problem_rows(document: Document) -> list[tuple[int, str, str]]:
    return [(problem.line or document.line(problem.path), dotted_path(problem.path), problem.sentence) for problem in document.problems]


@pytest.mark.parametrize(
    "yaml_text", ["12:30", "NO", "yes", "on", "0755", "0x10", "1_000", "1e3", ".inf", "+5", "-0", "2026-11-21", "True", "0.5", "9" * 19]
)
def test_yaml_1_1_implicit_types_are_kept_as_text(yaml_text: str) -> None:
    document = read_document(f"key: {yaml_text}\n", {})
    assert document.values == {"key": yaml_text}
    assert not document.problems


@pytest.mark.parametrize(
    ("yaml_text", "value"), [("true", True), ("false", False), ("0", 0), ("-5", -5), ("5432", 5432), ('"5432"', "5432"), ("'true'", "true")]
)
def test_only_true_false_and_plain_integers_are_converted(yaml_text: str, value: Tree) -> None:
    assert read_document(f"key: {yaml_text}\n", {}).values == {"key": value}


def test_every_value_has_its_line_number() -> None:
    document = read_document("a:\n  b: 1\n  c:\n    - x\n    - y\nd: {e: 2}\n", {})
    lines: list[tuple[Path, int]] = [(("a",), 1), (("a", "b"), 2), (("a", "c"), 3), (("a", "c", 1), 5), (("d", "e"), 6)]
    assert [(path, document.line(path)) for path, _ in lines] == lines
    assert document.line(("a", "missing", "deeper")) == 1
    assert document.line(()) == 1


def test_duplicate_key_reports_both_lines_and_the_first_wins() -> None:
    document = read_document("a: 1\nb:\n  c: 1\n  c: 2\na: 2\n", {})
    assert document.values == {"a": 1, "b": {"c": 1}}
    assert problem_rows(document) == [
        (5, "a", "duplicate key; the first is on line 1"),
        (4, "b.c", "duplicate key; the first is on line 3"),
    ]


def test_non_scalar_key_is_an_error() -> None:
    assert problem_rows(read_document("a: {[1, 2]: 3}\n", {})) == [(1, "a", "a key must be plain text")]


@pytest.mark.parametrize("null_text", ["", "~", "null", "NULL"])
def test_key_without_value_is_an_error(null_text: str) -> None:
    document = read_document(f"a:\n  b: {null_text}\n", {})
    assert problem_rows(document) == [(2, "a.b", "the key has no value; set one or remove the key")]
    assert document.invalid_paths == {("a", "b")}


def test_anchors_and_merges_share_values_and_lines() -> None:
    document = read_document("a: &a {x: 1, y: 2}\nb: *a\nc: {y: 3, <<: *a}\nd:\n  <<: [{x: 9}, *a]\n", {})
    assert document.values == {"a": {"x": 1, "y": 2}, "b": {"x": 1, "y": 2}, "c": {"x": 1, "y": 3}, "d": {"x": 9, "y": 2}}
    assert document.line(("b", "x")) == 1
    assert document.line(("c", "y")) == 3
    assert not document.problems


def test_merging_a_non_mapping_is_an_error() -> None:
    assert problem_rows(read_document("a:\n  <<: [5]\n", {})) == [(2, "a", "`<<` takes an anchored mapping or a list of them")]


@pytest.mark.parametrize(
    ("text", "line", "fragment"),
    [
        ("", 1, "is empty"),
        ("# only this\n", 1, "is empty"),
        ("- a\n", 1, "expected keys and values"),
        ("word\n", 1, "expected keys and values"),
        ("a: 1\nb: [1\n", 3, "expected `,` or `]`"),
        ("a: 1\n\tb: 2\n", 2, "a tab"),
        ("a: b: c\n", 1, "unexpected `:`"),
        ("a: 'b\n", 2, "a quote is not closed"),
        ("a:\n  b: 1\n c: 2\n", 3, "indentation does not match"),
        ("a: 1\nb\nc: 2\n", 3, "expected `key: value`"),
        ("a: @b\n", 1, "must be in quotes"),
        ("a: *hunter2\n", 1, "`*` refers to an anchor"),
        ("a: !hunter2 x\n", 1, "tags"),
        ("a: 1\n---\nb: 2\n", 2, "second YAML document"),
        ("a: &x 1\nb: &x 2\n", 2, "duplicate anchor"),
        ("a: 1\nb: \x01\n", 2, "YAML does not allow"),
        ('a: "\\UFFFFFFFF"\n', 1, "escape sequence"),
        ('a: "\\hunter2"\n', 1, "unknown escape character"),
        ("%YAML 2.0\n---\na: 1\n", 1, "invalid YAML"),
        ("a: " + "[" * 25 + "]" * 25, 1, "is nested deeper than 20 levels"),
        ("a: " + "[" * 20000, 1, "is nested deeper than 20 levels"),
        ("a: {b: ${PORT}}\n", 1, "put `${…}` in quotes"),
    ],
)
def test_unreadable_yaml_gives_one_message_with_its_line(text: str, line: int, fragment: str) -> None:
    with pytest.raises(UnreadableDocument) as caught:
        read_document(text, {})
    assert caught.value.line == line
    assert fragment in caught.value.sentence
    assert "hunter2" not in caught.value.sentence


@pytest.mark.parametrize("text", ["a: &a {b: *a}\n", "a: &a {<<: *a}\n", "a: &a [*a]\n"])
def test_recursive_anchor_is_rejected(text: str) -> None:
    with pytest.raises(UnreadableDocument, match="after expanding anchors"):
        read_document(text, {})


@pytest.mark.parametrize(("first", "row"), [("[x, x]", "[{}]"), ("{x: 1}", "{{<<: [{}]}}")])
def test_billion_laughs_expansion_is_rejected(first: str, row: str) -> None:
    lines = [f"a0: &a0 {first}"] + [f"a{level}: &a{level} " + row.format(", ".join([f"*a{level - 1}"] * 10)) for level in range(1, 15)]
    with pytest.raises(UnreadableDocument, match=f"more than {MAX_VALUES} keys and values"):
        read_document("\n".join(lines), {})


def test_variable_expansion_is_limited_in_total_size() -> None:
    text = "a: [" + ", ".join(['"${X}"'] * 2000) + "]\n"
    with pytest.raises(UnreadableDocument, match="more than 4 MiB"):
        read_document(text, {"X": "x" * 100_000})


# ------------------------------------------------------------------ environment variables


@pytest.mark.parametrize(
    ("text", "result"),
    [
        ("${A}", "one"),
        ("x-${A}-${A}", "x-one-one"),
        ("${NONE:-default}", "default"),
        ("${NONE:-}", ""),
        ("${EMPTY:-default}", "default"),
        ("${EMPTY}", ""),
        ("${NONE:-a:-b $c}", "a:-b $c"),
        ("$$", "$"),
        ("$${A}", "${A}"),
        ("$A $ 5$", "$A $ 5$"),
        ("${NESTED}", "${A}"),
    ],
)
def test_variables_are_replaced_once(text: str, result: str) -> None:
    assert expand(text, {"A": "one", "EMPTY": "", "NESTED": "${A}"}) == result


@pytest.mark.parametrize("text", ["${", "${}", "${9}", "${A-x}", "${A", "${A b}", "${Ä}", "${A:-x{y}}"])
def test_malformed_variable_reference_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="invalid variable reference"):
        expand(text, {"A": "hunter2"})


def test_unset_variable_error_names_the_variable() -> None:
    with pytest.raises(ValueError, match="the environment variable NONE is not set"):
        expand("${NONE}", {})


def test_value_that_is_only_a_variable_can_be_a_number_even_in_quotes() -> None:
    document = read_document('a: ${P}\nb: {c: "${P}"}\nd: "x${P}"\ne: ${E}\nf: ${T}\n', {"P": "5432", "E": "", "T": "null"})
    assert document.values == {"a": 5432, "b": {"c": 5432}, "d": "x5432", "e": "", "f": "null"}


def test_variable_value_is_not_parsed_as_yaml() -> None:
    assert read_document("a: ${X}\n", {"X": "{b: 1}\nc: 2"}).values == {"a": "{b: 1}\nc: 2"}


@pytest.mark.parametrize("text", ["a: ${X}\n", 'a: "\\0"\n', 'a: "\\ud800"\n'])
def test_control_character_in_a_value_is_an_error(text: str) -> None:
    assert problem_rows(read_document(text, {"X": "a\udcffb"})) == [(1, "a", "the value contains a control character")]


# ------------------------------------------------------------------ paths


def test_path_is_formatted_in_dotted_notation() -> None:
    assert dotted_path(("groups", "pg-main", "witnesses", 0)) == "groups.pg-main.witnesses[0]"
    assert dotted_path(()) == ""


def test_key_that_may_contain_a_secret_is_masked_in_paths() -> None:
    assert dotted_path(("nodes", "password:hunter2")) == "nodes.?"
    assert not looks_like_a_key("a\nb")
    assert not looks_like_a_key("x" * 64)
