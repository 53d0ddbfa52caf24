"""Exits with 0 if an agent of the test's hosts accepts a peer key.

python -m tests.lab.installation.debian.peer_request KEY_FILE TLS_DIRECTORY SENDER RECEIVER ADDRESS
"""

import asyncio
import contextlib
import sys
from pathlib import Path

from agent.coordination.peers.client import PeerClient
from agent.coordination.peers.keys import load_peer_keys
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import PeerError
from agent.toolkit.security.tls import Tls
from tests.polling import WAIT_LIMIT_S

REFUSED = 3


async def main(key_file: str, tls_directory: str, sender: str, receiver: str, address: str) -> int:
    ca, cert, key = (Path(tls_directory, f"{name}.pem") for name in ("ca", "cert", "key"))
    context = Tls(ca, cert=cert, key=key).context()
    client = PeerClient(sender, {receiver: address}, load_peer_keys(Path(key_file)), SystemClock(), context)
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(client.close)
        try:
            await client.ping(receiver, "pg-main", WAIT_LIMIT_S)
        except PeerError as error:
            if error.__cause__ is not None:  # no reply
                raise
            return REFUSED
    return 0


if __name__ == "__main__":
    sys.exit(asyncio.run(main(*sys.argv[1:])))
