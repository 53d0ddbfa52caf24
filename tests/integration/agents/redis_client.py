"""A Redis client that reports which master answers at a VIP, and when a Sentinel first announces a failover.

Usage: `python redis_client.py ADDRESS SENTINEL...`. It prints one line for each change, with the time in seconds: `answers 12.345 r2.conf`
or `switched 12.300 192.0.2.12`.
"""

import re
import socket
import sys
import threading
import time

PORT = 6379
SENTINEL_PORT = 26379
TIMEOUT_S = 0.05
MAX_RUNTIME_S = 600.0


def print_line(*values: object) -> None:
    sys.stdout.write(" ".join(map(str, values)) + "\n")
    sys.stdout.flush()


def current_master(address: str) -> str:
    """Return the name of the configuration file of the master at `address`, or "" if no master answers."""
    try:
        with socket.create_connection((address, PORT), timeout=TIMEOUT_S) as connection:
            connection.sendall(b"ROLE\r\nINFO server\r\n")
            reply = b""
            while b"config_file:" not in reply or not reply.endswith(b"\r\n"):
                chunk = connection.recv(65536)
                if not chunk:
                    return ""
                reply += chunk
    except OSError:
        return ""
    name = re.search(rb"config_file:\S*/(\S+)", reply)
    return name[1].decode() if name and b"\r\nmaster\r\n" in reply[:40] else ""


def listen(sentinel: str) -> None:
    with socket.create_connection((sentinel, SENTINEL_PORT)) as connection, connection.makefile("rb") as lines:
        connection.sendall(b"SUBSCRIBE +switch-master\r\n")
        for line in lines:
            fields = line.split()
            if len(fields) == 5:
                print_line("switched", time.monotonic(), fields[3].decode())


def main() -> None:
    address, *sentinels = sys.argv[1:]
    for sentinel in sentinels:
        threading.Thread(target=listen, args=(sentinel,), daemon=True).start()
    previous = ""
    end_s = time.monotonic() + MAX_RUNTIME_S
    pause = threading.Event()
    while time.monotonic() < end_s:
        master = current_master(address)
        if master and master != previous:
            print_line("answers", time.monotonic(), master)
            previous = master
        pause.wait(0.01)


main()
