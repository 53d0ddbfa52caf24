"""Entry point of `python -m quorate`."""

import sys

from agent.__main__ import main

if __name__ == "__main__":
    sys.exit(main())
