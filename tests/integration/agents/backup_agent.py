"""`quorate agent` that reads its backup repositories more often: `python -m tests.integration.agents.backup_agent agent ...`."""

import sys

from agent.cli.main import run
from agent.jobs.backups import repository_monitor

READ_INTERVAL_S = 10.0

if __name__ == "__main__":
    repository_monitor.READ_INTERVAL_S = READ_INTERVAL_S
    sys.exit(run(sys.argv[1:]))
