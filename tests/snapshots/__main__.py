"""Regenerates the snapshots: python -m tests.snapshots"""

from tests.snapshots.outputs import DIRECTORY, outputs


def main() -> None:
    current = outputs()
    for path in DIRECTORY.glob("*.txt"):
        if path.name not in current:
            path.unlink()
    for name, text in current.items():
        (DIRECTORY / name).write_text(text)


if __name__ == "__main__":
    main()
