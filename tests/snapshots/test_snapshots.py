"""The complete output of status, explain, history, gate and a notification matches the text files in this directory."""

from tests.snapshots.outputs import DIRECTORY, outputs


def test_the_output_matches_the_snapshots() -> None:
    current = outputs()
    assert sorted(path.name for path in DIRECTORY.glob("*.txt")) == sorted(current)
    for name, text in current.items():
        assert text == (DIRECTORY / name).read_text(), f"{name} differs; if intended, run: python -m tests.snapshots"
