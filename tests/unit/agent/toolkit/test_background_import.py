import sys
from pathlib import Path

import pytest

from agent.toolkit.background_import import import_in_thread


async def test_module_is_imported_in_another_thread_and_again_after_a_failure(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    module = tmp_path / "large_library.py"
    module.write_text("raise OSError('no file descriptor is free')")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(OSError, match="no file descriptor"):
        await import_in_thread("large_library")
    module.write_text("import threading; IS_MAIN = threading.current_thread() is threading.main_thread()")
    await import_in_thread("large_library")
    assert sys.modules["large_library"].IS_MAIN is False
