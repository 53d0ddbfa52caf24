"""A Redis client that reports which master answers at a VIP, and when a Sentinel first announces a failover.

Usage: `python redis_client.py ADDRESS SENTINEL...`. It prints one line for each change, with the time in seconds: `answers 12.345 r2.conf`
or `switched 12.300 192.0.2.12`.
"""

from __future__ import annotations

import re
import socket
import sys
import threading
import time

PORT = 6379
SENTINEL_PORT = 26379
PATIENCE_S = 0.05
END_S = 600.0


def say(*words: object) -> None:
    sys.stdout.write(" ".join(map(str, words)) + "\n")
    sys.stdout.flush()


def who_answers(address: str) -> str:
    """Return the name of the configuration file of the master at `address`, or "" if no master answers."""
    try:
        with socket.create_connection((address, PORT), timeout=PATIENCE_S) as connection:
            connection.sendall(b"ROLE\r\nINFO server\r\n")
            said = b""
            while b"config_file:" not in said or not said.endswith(b"\r\n"):
                piece = connection.recv(65536)
                if not piece:
                    return ""
                said += piece
    except OSError:
        return ""
    name = re.search(rb"config_file:\S*/(\S+)", said)
    return name[1].decode() if name and b"\r\nmaster\r\n" in said[:40] else ""


def listen(sentinel: str) -> None:
    with socket.create_connection((sentinel, SENTINEL_PORT)) as connection, connection.makefile("rb") as lines:
        connection.sendall(b"SUBSCRIBE +switch-master\r\n")
        for line in lines:
            words = line.split()
            if len(words) == 5:
                say("switched", time.monotonic(), words[3].decode())


def main() -> None:
    address, *sentinels = sys.argv[1:]
    for sentinel in sentinels:
        threading.Thread(target=listen, args=(sentinel,), daemon=True).start()
    before = ""
    end_s = time.monotonic() + END_S
    pause = threading.Event()
    while time.monotonic() < end_s:
        now = who_answers(address)
        if now and now != before:
            say("answers", time.monotonic(), now)
            before = now
        pause.wait(0.01)


main()
