"""Entry point of `python -m quorate`."""

import sys

lazy from agent.__main__ import main

if __name__ == "__main__":
    if not sys.flags.safe_path:
        del sys.path[0]  # the working directory, whose packages may have the same names as ours
    sys.exit(main())
