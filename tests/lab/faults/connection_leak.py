"""Takes every free connection of a Postgres server, and holds them until it is killed. It runs only on a host of the lab.

python -m tests.lab.faults.connection_leak DSN
"""

import os
import socket
import sys
import time

import psycopg

if __name__ == "__main__":
    if socket.gethostname() != os.environ.get("QUORATE_NODE"):
        sys.exit("this program runs only on a host of the lab")
    held = []
    while True:
        try:
            held.append(psycopg.connect(sys.argv[1], connect_timeout=2))
        except psycopg.Error:
            time.sleep(0.02)
