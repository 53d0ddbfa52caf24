"""The Redis write load of the busy profile. It runs only on a host of the lab.

python -m tests.lab.measurement.redis_load steady ADDRESS...     # 2 MB a second on whichever member accepts writes, until it is killed
python -m tests.lab.measurement.redis_load THOUSANDS ADDRESS     # that many thousand keys, as fast as the replicas can follow
python -m tests.lab.measurement.redis_load storm N ADDRESS...    # N clients whose scripts take 10 ms and write, until it is killed
"""

import contextlib
import itertools
import os
import random
import socket
import sys
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from io import BufferedRWPair

PORT = 6379
VALUES = [os.urandom(500).hex().encode() for _ in range(100)]
KEY_COUNT = 900_000
STEADY_BATCH = 40
STEADY_PAUSE_S = 0.02
SET_COMMAND = b"*3\r\n$3\r\nSET\r\n$8\r\n%08d\r\n$1000\r\n%s\r\n"
SLOW_SCRIPT = (
    "local os = rawget(_G, 'os')"
    " local now = os and os.clock or function() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end"
    " local ends = now() + 0.01 redis.call('INCR', KEYS[1]) while now() < ends do end return redis.status_reply('OK')"
)
"""In a recent Redis, TIME stands still during a script. An old one has no `os.clock`."""
OK = b"+OK\r\n"


@contextlib.contextmanager
def _connect(address: str, timeout_s: float) -> Iterator[BufferedRWPair]:
    with socket.create_connection((address, PORT), timeout_s) as connection, connection.makefile("rwb") as stream:
        yield stream


def _set_keys(stream: BufferedRWPair, keys: Sequence[int]) -> None:
    stream.writelines(SET_COMMAND % (key, VALUES[key % len(VALUES)]) for key in keys)
    stream.flush()
    if stream.read(len(OK) * len(keys)) != OK * len(keys):
        raise OSError("Redis refused a write")


def fill(address: str, thousands: int) -> None:
    with _connect(address, 30) as stream:
        for batch in range(thousands):
            _set_keys(stream, range(batch * 1000, (batch + 1) * 1000))
            if batch % 20 == 19:  # keeps the replicas' output buffers small
                stream.write(b"WAIT 2 500\r\n")
                stream.flush()
                stream.readline()


def write_steadily(addresses: Iterable[str]) -> None:
    for address in itertools.cycle(addresses):
        with contextlib.suppress(OSError), _connect(address, 1) as stream:
            while True:
                _set_keys(stream, random.sample(range(KEY_COUNT), STEADY_BATCH))
                time.sleep(STEADY_PAUSE_S)
        time.sleep(0.05)


def run_slow_scripts(addresses: Iterable[str]) -> None:
    for address in itertools.cycle(addresses):
        with contextlib.suppress(OSError), _connect(address, 60) as stream:
            reply = OK
            while reply == OK:
                stream.write(f'EVAL "{SLOW_SCRIPT}" 1 storm\r\n'.encode())
                stream.flush()
                reply = stream.readline()
        time.sleep(0.2)


if __name__ == "__main__":
    if socket.gethostname() != os.environ.get("QUORATE_NODE"):
        sys.exit("this program runs only on a host of the lab")
    if sys.argv[1] == "steady":
        write_steadily(sys.argv[2:])
    elif sys.argv[1] == "storm":
        for _ in range(int(sys.argv[2])):
            threading.Thread(target=run_slow_scripts, args=(sys.argv[3:],)).start()
    else:
        fill(sys.argv[2], int(sys.argv[1]))
