"""Regenerates the snapshots: python -m tests.snapshots"""

from __future__ import annotations

from tests.snapshots.outputs import DIRECTORY, outputs


def main() -> None:
    current = outputs()
    for path in DIRECTORY.glob("*.txt"):
        if path.name not in current:
            path.unlink()
    for name, text in current.items():
        (DIRECTORY / name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
