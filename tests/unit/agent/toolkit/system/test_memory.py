import subprocess
import sys

SCRIPT = """
import re, threading
from pathlib import Path
from agent.toolkit.system.memory import release_free_memory, tune_allocator

def used_kb():
    return int(re.search(r"RssAnon:\\s+(\\d+)", Path("/proc/self/status").read_text())[1])

tune_allocator()
kept = [bytes(1000) for _ in range(60_000)]
last = kept[-1]
full = used_kb()
del kept
release_free_memory()
print(full - used_kb())
"""


def test_free_memory_is_returned_to_the_operating_system() -> None:
    released_kb = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=True, timeout=240).stdout
    assert int(released_kb) > 30_000


READS = """
from pathlib import Path
from agent.toolkit.system.memory import tune_allocator

tune_allocator()
b"x" * int("1000000")  # by default, freeing a mapped block raises the threshold to its size
buffers = [bytes(256 << 10) for _ in range(100)]
heap = [line.split()[0].split("-") for line in Path("/proc/self/maps").read_text().splitlines() if "[heap]" in line]
print(sum(int(start, 16) <= id(buffer) < int(end, 16) for buffer in buffers for start, end in heap))
"""


def test_read_buffers_do_not_extend_the_heap():
    assert int(subprocess.run([sys.executable, "-c", READS], capture_output=True, check=True, timeout=240).stdout) < 5
