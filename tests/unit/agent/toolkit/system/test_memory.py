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
