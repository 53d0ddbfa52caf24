"""A standalone program that exhausts a host's CPUs or memory. It exits after SECONDS.

    hogs.py cpu N SECONDS                      # N busy loops, each a process in its own session
    hogs.py memory BYTES SECONDS [USAGE_FILE]  # allocates BYTES or, with USAGE_FILE, enough to keep the usage in that file near BYTES

It imports only the standard library, and as little of that as possible.
"""

import os
import sys
import time

CHUNK_BYTES = 4 << 20
POLL_INTERVAL_S = 0.05
MAX_OVERSHOOT = 1.04


def burn_cpu(number: int, until_s: float) -> None:
    """Run `number` busy child processes until `until_s`, or until this process dies."""
    parent_pid = os.getpid()
    for _ in range(number):
        if os.fork() == 0:
            os.setsid()  # otherwise the kernel's autogroup would schedule all of them as one
            while time.monotonic() < until_s and os.getppid() == parent_pid:
                for _ in range(100_000):
                    pass
            os._exit(0)
    for _ in range(number):
        os.wait()


def fill_memory(target_bytes: int, until_s: float, usage_file: str | None) -> None:
    """Hold enough memory to keep `target_bytes` in use. The memory is written to, so that it is really allocated."""
    chunks: list[bytearray] = []
    while time.monotonic() < until_s:
        used_bytes = _read_usage_bytes(usage_file) if usage_file is not None else len(chunks) * CHUNK_BYTES
        if used_bytes + CHUNK_BYTES <= target_bytes:
            chunks.append(bytearray(b"\x01") * CHUNK_BYTES)
            continue
        if used_bytes > target_bytes * MAX_OVERSHOOT and chunks:
            chunks.pop()
        time.sleep(POLL_INTERVAL_S)


def _read_usage_bytes(usage_file: str) -> int:
    with open(usage_file, encoding="ascii") as file:  # noqa: PTH123 (no pathlib here: a hog is started while memory is short)
        return int(file.read())


def main() -> int:
    resource, number, seconds, *rest = sys.argv[1:]
    until_s = time.monotonic() + float(seconds)
    if resource == "cpu":
        burn_cpu(int(number), until_s)
    else:
        fill_memory(int(number), until_s, rest[0] if rest else None)
    return 0


if __name__ == "__main__":
    sys.exit(main())
