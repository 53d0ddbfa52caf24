"""No large file is committed."""

from tests.tidy import code

MAX_FILE_BYTES = 1_000_000


def test_no_file_exceeds_the_size_limit() -> None:
    sizes = {path: (code.ROOT / path).stat().st_size for path in code.files() if (code.ROOT / path).exists()}
    code.assert_no_problems(f"{path}: {size} bytes; {MAX_FILE_BYTES} at most" for path, size in sizes.items() if size > MAX_FILE_BYTES)
