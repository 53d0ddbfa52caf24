"""The link between two sites: copies Ethernet frames between two tap devices after a fixed delay. It needs no netem in the kernel.

python -m tests.lab.relay TAP TAP ROUND_TRIP_S        # a unit in the bridge's namespace; runs until it is killed
"""

import contextlib
import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

from tests.lab.priority import use_realtime_priority

TUNSETIFF = 0x400454CA
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000
FRAME_BYTES = 2048
MAX_FRAMES = 20_000
"""The most frames in transit at one time. Further frames are dropped, as by a congested router."""


def attach(name: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return tap


def relay(first_tap: int, second_tap: int, delay_s: float) -> None:
    opposite = {first_tap: second_tap, second_tap: first_tap}
    in_transit: deque[tuple[float, int, bytes]] = deque()
    while True:
        timeout_s = max(0.0, in_transit[0][0] - time.monotonic()) if in_transit else None
        for tap in select.select([first_tap, second_tap], [], [], timeout_s)[0]:
            frame = os.read(tap, FRAME_BYTES)
            if len(in_transit) < MAX_FRAMES:
                in_transit.append((time.monotonic() + delay_s, opposite[tap], frame))
        while in_transit and in_transit[0][0] <= time.monotonic():
            _, tap, frame = in_transit.popleft()
            with contextlib.suppress(BlockingIOError):
                os.write(tap, frame)


def main() -> None:
    _, first_tap, second_tap, round_trip_s = sys.argv
    use_realtime_priority()
    relay(attach(first_tap), attach(second_tap), float(round_trip_s) / 2)


if __name__ == "__main__":
    main()
