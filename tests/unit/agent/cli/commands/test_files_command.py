from pathlib import Path

import pytest

from tests.unit.agent.cli.conftest import Run

ROOT = Path(__file__).parents[5]


def tree(directory: Path) -> dict[Path, bytes]:
    return {path.relative_to(directory): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.mark.extended
def test_every_listed_file_is_printed_as_it_is_in_the_repository(quorate: Run) -> None:
    names = quorate("files").out.splitlines()
    assert {"alerts/quorate.rules.yml", "alerts/alertmanager.yml", "config/systemd/quorate.target", "config/quorate.yaml"} < set(names)
    assert {name: quorate("files", name).out for name in names} == {name: (ROOT / name).read_text() for name in names}


@pytest.mark.parametrize("name", ["grafana", "config/catalog/", "config/examples", "config/systemd"])
def test_a_directory_is_written_with_all_its_files(name: str, quorate: Run, tmp_path: Path) -> None:
    assert [quorate("files", name, "--to", tmp_path / "new").code for _ in range(2)] == [0, 0]
    assert tree(tmp_path / "new") == tree(ROOT / name)


def test_changed_file_is_replaced_only_with_force_and_backed_up(quorate: Run, tmp_path: Path) -> None:
    (tmp_path / "quorate.target").write_text("mine")
    assert quorate("files", "config/systemd", "--to", tmp_path).code == 1
    assert tree(tmp_path) == {Path("quorate.target"): b"mine"}
    assert quorate("files", "config/systemd/quorate.target", "--to", tmp_path, "--force").code == 0
    assert tree(tmp_path) == {
        Path("quorate.target"): (ROOT / "config/systemd/quorate.target").read_bytes(),
        Path("quorate.target.1"): b"mine",
    }


@pytest.mark.parametrize(
    ("args", "code"), [(["../cli/main.py"], 64), (["/etc/passwd"], 64), (["alert"], 64), (["alerts", "--to", __file__], 1)]
)
def test_invalid_path_prints_one_error_line(args: list[str], code: int, quorate: Run) -> None:
    result = quorate("files", *args)
    assert (result.code, result.out, result.err.count("\n")) == (code, "", 1)
