"""`python -m tests.lab.kubernetes [COMMAND...]` starts an empty cluster, and runs a command or a shell in which kubectl reaches it."""

import os
import signal
import subprocess
import sys

from tests.install import needs
from tests.lab.kubernetes.cluster import running_cluster


def main() -> int:
    needs.use_cache()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with running_cluster() as cluster:
        variables = {
            "PATH": f"{os.environ['PATH']}:{cluster.control_plane.programs}",
            "KUBECONFIG": str(cluster.control_plane.admin_config),
            "KUBECACHEDIR": str(cluster.directory / "kubectl"),
            "no_proxy": "*",
        }
        return subprocess.run(sys.argv[1:] or ["bash"], check=False, env=os.environ | variables).returncode


if __name__ == "__main__":
    sys.exit(main())
