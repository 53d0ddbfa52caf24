"""Tests that apply to every import format: different encodings, templates, and damaged or oversized input."""

import re
import resource
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.setup.sources import FORMATS, identify
from agent.toolkit.errors import ConfigurationError
from tests.unit.agent.setup.imports import SAMPLES, Imported, imported, refusal


def with_key_case(case: Callable[[str], str]) -> Callable[[str], str]:
    """Return a function that converts the letter case of each key in a configuration text with `case`."""
    return lambda text: re.sub(r"(?m)^ *(?!pg-)[A-Za-z_]+(?=[ :=])", lambda match: case(match[0]), text)


EQUIVALENT_VARIANTS: dict[str, Callable[[str], str | bytes]] = {
    "crlf": lambda text: text.replace("\n", "\r\n"),
    "cr": lambda text: text.replace("\n", "\r"),
    "byte order mark": lambda text: text.partition("\n")[2].encode("utf-8-sig"),
    "utf-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "comment in gbk": lambda text: "# 主库\n".encode("gbk") + text.encode(),
    "blank lines": lambda text: "\n" + text.replace("\n", "\n\n  \n"),
    "trailing spaces": lambda text: text.replace("\n", "  \n"),
    "no final newline": str.rstrip,
    "upper-case keys": with_key_case(str.upper),
    "lower-case keys": with_key_case(str.lower),
    "full-width letters": lambda text: text.replace("scope: s", "scope: \uff53"),
}
TOOLS = {name: name for name in SAMPLES} | {"image": "env", "stack": "env"}
REJECTED_ENCODINGS = {"latin-1": r"line \d+: invalid UTF-8", "utf-16-le": "UTF-16", "utf-32": "UTF-32"}


def outcome(result: Imported) -> object:
    passwords = [secret for secret in result.draft.secrets.values() if "eheim" in secret]
    return result.keys, passwords, {setting.lower() for setting in result.warnings}


@pytest.mark.extended
@pytest.mark.parametrize("name", SAMPLES)
def test_reformatted_file_imports_identically_and_an_unsupported_encoding_is_reported(tmp_path: Path, name: str) -> None:
    expected = outcome(imported(tmp_path, SAMPLES[name]))
    assert "ü" in str(expected)
    for variant, save in EQUIVALENT_VARIANTS.items():
        assert outcome(imported(tmp_path, save(SAMPLES[name]), tool=TOOLS[name])) == expected, variant
    for encoding, cause in REJECTED_ENCODINGS.items():
        assert re.search(cause, refusal(tmp_path, SAMPLES[name].encode(encoding), tool=TOOLS[name])), encoding


@pytest.mark.parametrize("name", SAMPLES)
def test_template_or_placeholder_is_rejected_as_such(tmp_path: Path, name: str) -> None:
    for placeholder in (
        "{{ host }}",
        "{{ .Values.host }}",
        "<%= @host %>",
        "{HOST}",
        "<host>",
        "$HOST",
        "${UNSET_HERE}",
        "@HOST@",
        "__HOST__",
    ):
        text = re.sub(r"192\.0\.2\.11|pg-1", placeholder, SAMPLES[name])
        assert re.search("template|placeholder", refusal(tmp_path, text)), placeholder
    assert "template" in refusal(tmp_path, "{% if sync %}\n" + SAMPLES[name] + "{% endif %}\n")


@pytest.mark.parametrize("name", [name for name in SAMPLES if name != "keepalived"])
def test_a_password_is_refused_only_if_it_is_clearly_a_placeholder(tmp_path: Path, name: str) -> None:
    assert "placeholder" in refusal(tmp_path, SAMPLES[name].replace("Geheim-ü", "<password>"))
    assert "<a>{b}%c%" in imported(tmp_path, SAMPLES[name].replace("Geheim-ü", "<a>{b}%c%")).draft.secrets.values()


@pytest.mark.parametrize("line", ["@lb1 priority 150", "$PRIORITY=150", "priority $PRIORITY"])
def test_keepalived_preprocessor_syntax_is_rejected_as_a_template(tmp_path: Path, line: str) -> None:
    assert re.match("file0: line 8: .*template", refusal(tmp_path, SAMPLES["keepalived"].replace("priority 150", line)))


def test_braces_in_a_comment_or_docker_command_are_not_a_template(tmp_path: Path) -> None:
    text = "# {{ managed }}\n" + SAMPLES["keepalived"].replace("/usr/local/bin/Web-ok", "docker inspect -f '{{.State.Running}}'")
    assert "{{.State.Running}}" in imported(tmp_path, text).keys["checks"]["web"]["command"][2]


def test_a_variable_that_is_set_is_expanded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SET_HERE", "192.0.2.21")
    assert imported(tmp_path, SAMPLES["patroni"].replace("192.0.2.11", "${SET_HERE}")).addresses == {"pg1": "192.0.2.21"}


@pytest.mark.parametrize(
    ("arguments", "formats"),
    [
        ("/etc/patroni/config.yml pg2.yml", "patroni patroni"),
        ("/etc/repmgr.conf repmgr.env .env .env.prod", "repmgr env env env"),
        ("/etc/redis/sentinel.conf /etc/keepalived/keepalived.conf lb2.conf", "sentinel keepalived keepalived"),
        ("patroni/docker-compose.yml Compose.prod.yaml prod.yaml", "compose compose compose"),
        ("sentinel.conf keepalived:sentinel-host.conf", "sentinel keepalived"),
    ],
)
def test_name_or_prefix_gives_the_format(arguments: str, formats: str) -> None:
    expected = [(Path(argument.rpartition(":")[2]), name) for argument, name in zip(arguments.split(), formats.split(), strict=True)]
    assert identify(map(Path, arguments.split())) == expected


@pytest.mark.parametrize("arguments", ["pg1.yml", "keepalived.conf pg1.yml"])
def test_name_that_gives_no_format_is_refused_with_the_remedy(arguments: str, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("pg1.yml").write_text(SAMPLES["patroni"], encoding="utf-8")
    with pytest.raises(ConfigurationError, match=r"pg1\.yml: the name does not give the file's format; write --from FORMAT:pg1\.yml"):
        identify(map(Path, arguments.split()))


@pytest.mark.parametrize(("name", "tool"), [(name, tool) for name in SAMPLES for tool in FORMATS if tool != TOOLS[name]])
def test_file_of_another_format_is_not_imported(tmp_path: Path, name: str, tool: str) -> None:
    assert refusal(tmp_path, SAMPLES[name], tool=tool).startswith("file0: ")


@pytest.mark.parametrize(("text", "cause"), [("\n", "empty"), ("```\nscope: a", "Markdown")])
def test_file_without_a_configuration_is_rejected(tmp_path: Path, text: str, cause: str) -> None:
    assert cause in refusal(tmp_path, text)


PIECES = (
    *("", " ", "\n", "\t", '"', "'", "\\", "{", "}", "[", "]", ":", ",", ";", "=", "#", "$", "${", "*", "&a ", "*a", "~", "- ", "/", "%"),
    *("0", "-1", "9" * 5000, "1e999", "nan", "²", "٣", "\xa0", "\x1b[2J", "\x85", '"\\0"', '"\\ud800"', "[]", "{}", "null", "::", "[::1]"),
)
"""Pieces that are special in one of the formats."""


@st.composite
def damaged(draw: st.DrawFn) -> str:
    """Generate a sample configuration in which up to three tokens are replaced by special strings or by words from the samples."""
    parts = re.findall(r"[\w.-]+|.", draw(st.sampled_from([*SAMPLES.values()])), re.DOTALL)
    words = sorted(set(re.findall(r"[\w.-]+", "".join(SAMPLES.values()))))
    for _ in range(draw(st.integers(1, 3))):
        parts[draw(st.integers(0, len(parts) - 1))] = draw(st.sampled_from(PIECES) | st.sampled_from(words))
    return "".join(parts)


@pytest.mark.extended
@settings(derandomize=True)
@given(st.lists(damaged(), min_size=1, max_size=2))
def test_damaged_files_are_either_imported_or_rejected_with_one_printable_line(texts: list[str]) -> None:
    problems: tuple[str, ...] = ("imported",)
    with tempfile.TemporaryDirectory() as directory:
        try:
            imported(Path(directory), *texts)
        except ConfigurationError as error:
            problems = error.problems
    assert [problem.isprintable() and len(problem) < 600 for problem in problems] == [True]


LARGE = """
import contextlib, pathlib, sys
from agent.setup import sources
from agent.setup.import_result import ThisHost
from agent.toolkit.errors import ConfigurationError

for path in sorted(pathlib.Path(sys.argv[1]).iterdir()):
    print(path.name, flush=True)
    with contextlib.suppress(ConfigurationError):
        sources.read(*sources.identify([path]), ThisHost("here"))
"""


def limit_resources() -> None:
    """Set CPU and memory limits that a linear-time parser easily meets and a quadratic one exceeds."""
    resource.setrlimit(resource.RLIMIT_CPU, (60, 60))
    resource.setrlimit(resource.RLIMIT_DATA, (512 << 20, 512 << 20))


@pytest.mark.extended
@pytest.mark.slow
def test_large_repetitive_files_need_bounded_time_and_memory(tmp_path: Path) -> None:
    size = 300_000
    for name in ("keepalived", "sentinel", "repmgr", "stack"):
        for number, piece in enumerate((" ", " \n", '"', "'\\", "{{", "${", "a;", "x=${x}${x}\n")):
            (tmp_path / f"{number}.{TOOLS[name]}").write_text(f"{SAMPLES[name]}x={piece * (size // len(piece))}!")
    (tmp_path / "doubling.env").write_text(SAMPLES["image"] + "A=aa\n" + "A=${A}${A}\n" * 100)
    (tmp_path / "peers.keepalived").write_text(f"vrrp_instance a {{ unicast_peer {{ {';'.join(f'h{n}' for n in range(19_000))} }} }}")
    (tmp_path / "merges.patroni").write_text(
        "scope: &a0 {a: b}\n" + "".join(f"k{n}: &a{n + 1} {{<<: [*a{n}, *a{n}]}}\n" for n in range(60))
    )
    command = [sys.executable, "-c", LARGE, tmp_path]
    process = subprocess.run(command, preexec_fn=limit_resources, capture_output=True, text=True, check=False, timeout=600)
    assert process.returncode == 0, f"{process.stdout.split()[-1:]}: {process.stderr[-1000:]}"
