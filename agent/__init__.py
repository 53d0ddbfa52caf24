"""quorate's agent: observe, share, decide, act, report. See agent/README.md."""

__version__ = "0.6.0"
