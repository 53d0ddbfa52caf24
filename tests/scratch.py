"""Where tests keep their files. On a disk, a test that copies data mostly waits, and delays the fsyncs of all other tests."""

import os
import shutil

MEMORY = "/dev/shm"
DISK = "/tmp"
DEFAULT_TIER_BYTES = 2 << 30
ALL_TIERS_BYTES = 8 << 30
"""The space that all concurrent tests need."""


def scratch_base(needed_bytes: int) -> str:
    """Return /dev/shm if it has enough space, or else /tmp."""
    return MEMORY if os.access(MEMORY, os.W_OK) and shutil.disk_usage(MEMORY).free > needed_bytes else DISK
