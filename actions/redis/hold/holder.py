"""The holder: a process that releases a primary's replies once its synchronous standby has the writes before them.

It waits only in `select`, and uses no CPU while there is no reply. It outlives the agent for as long as it holds replies. If it dies, the
kernel drops them, and TCP sends them again to its successor.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import select
import socket
import sys
import time
from collections.abc import Sequence

from actions.redis.hold import ledger
from actions.redis.hold.connection import BUSY, ServerConnection, encode
from actions.redis.hold.ledger import BusyScript, Connection, Ledger, Stream
from actions.redis.hold.messages import NO_STANDBY, Endpoint, Hold, Request, Standby, Status, peer_of, socket_name
from actions.redis.hold.packet_filter import HoldFilter
from actions.redis.hold.packet_queue import ACCEPT, DROP, Packet, PacketQueue, describe

OVERDUE_S = 0.25
"""Writes are paused once a reply has been held for this long."""
PAUSE_MS = 2000
"""The pause is renewed continually, and ends by itself if the holder dies."""
RENEW_PAUSE_S = 0.1
KEEP_PAUSE_S = 30.0
"""Redis has only one pause, so the holder does not end its own while the agent may have begun one."""
MAX_QUERY_INTERVAL_S = 0.05
STANDBY_TIMEOUT_S = 5.0
FIRST_AGENT_TIMEOUT_S = 10.0
MAX_REPLICAS = 32
ECHO_READINGS = 64
"""A client of MONITOR is sent each INFO, and that packet causes the next. So many readings without a write are a reason to look for one."""
ECHO_INTERVAL_S = 10.0
MAX_REQUEST_BYTES = 1 << 20

INFO = encode("INFO", "replication")
PAUSE = (encode("CLIENT", "PAUSE", str(PAUSE_MS), "WRITE"), encode("INFO", "replication", "persistence"))
UNPAUSE = encode("CLIENT", "UNPAUSE")
LIST_CLIENTS = encode("CLIENT", "LIST")
LIST_REPLICAS = encode("CLIENT", "LIST", "TYPE", "replica")
UNKNOWN_HOLD = Hold(run_id="", ports=[], standby=NO_STANDBY, busy_after_s=0.0)


class Member(ServerConnection):
    """Another member's server, and its last answer."""

    stream: Stream | None = None
    is_following = False
    is_due = False
    """Whether to query it although no reply waits for it."""

    def read_answer(self) -> None:
        if (replies := self.receive()) is None:
            return
        try:
            self.stream = ledger.stream_of(replies[0]) if b"role:slave" in replies[0] else None
        except ValueError:
            self.stream = None
        self.is_following = b"master_link_status:up" in replies[0]

    def close(self, problem: str = "") -> None:
        super().close(problem)
        self.stream = None


class Holder:
    """The state of the hold, and the steps that advance it."""

    def __init__(self, packet_filter: HoldFilter, queue: PacketQueue) -> None:
        self._filter = packet_filter
        self._queue = queue
        self._wakeup = os.eventfd(0, os.EFD_NONBLOCK)
        self._primary: ServerConnection | None = None
        self._members: dict[str, Member] = {}
        self.hold: Hold | None = UNKNOWN_HOLD if packet_filter.is_holding() else None
        self._late_verdict = DROP
        """The verdict for packets that were still being queued when the last hold ended."""
        self._ledger = Ledger()
        self._script = BusyScript()
        self._began_at: int | None = None
        self._unread: list[Packet] = []
        """The packets for which the primary's offset has yet to be read."""
        self._reading: tuple[list[Packet], list[bytes]] = ([], [])
        """The packets and the commands of the request to the primary that is in progress."""
        self._replicas: list[bytes] | None = None
        """The replicas in INFO when their connections were last listed, or None if they must be listed before any release."""
        self._exempt: set[Connection] = set()
        self._monitors: set[Connection] = set()
        self._echoes: list[Packet] = []
        """Packets to clients of MONITOR, which wait until something else causes a reading."""
        self._looked_for_monitors_at_s = -ECHO_INTERVAL_S
        self._is_listing_due = False
        self._is_waiting = False
        self._is_paused = False
        self._keeps_pause_until_s = 0.0
        self._active_at_s = 0.0

    # ------------------------------------------------------------------ the agent's requests

    def handle(self, request: Request) -> Status:
        action = request["action"]
        if action == "configure":
            self._configure(request["primary"], request["members"])
        elif action == "hold":
            self._begin(request["hold"])
        elif action in ("keep_pause", "own_pause"):
            self._keeps_pause_until_s = time.monotonic() + KEEP_PAUSE_S if action == "keep_pause" else 0.0
        elif action == "observe":
            self._observe()
        elif action == "report":
            self._verify_rules()
        else:
            is_of_unknown_server = self.hold is not None and not self.hold["run_id"]
            self._filter.end(discards=action == "discard" or is_of_unknown_server)
            self._end(DROP if action == "discard" else ACCEPT)
        return self._status()

    def _configure(self, primary: Endpoint, members: dict[str, Endpoint]) -> None:
        if self._primary is None or self._primary.endpoint != primary:
            self._primary = ServerConnection(primary, self._wake)
            self._abandon_reading()
        kept = {name: member for name, member in self._members.items() if member.endpoint == members.get(name)}
        self._members = {name: kept.get(name) or Member(endpoint, self._wake) for name, endpoint in members.items()}

    def _wake(self) -> None:
        os.eventfd_write(self._wakeup, 1)

    def _begin(self, hold: Hold) -> None:
        previous = self.hold
        if previous is not None and previous["run_id"] not in ("", hold["run_id"]):
            self.handle(Request(action="discard"))
        if self.hold is None or self.hold["ports"] != hold["ports"]:
            self._filter.hold(hold["ports"], self._exempt)
            self._replicas = None
        if self.hold != hold:
            self._began_at = None
        self.hold = hold
        self._observe()

    def _observe(self) -> None:
        self._is_listing_due = True
        for member in self._members.values():
            member.is_due = True
        self._verify_rules()
        self._read_queue()

    def _read_queue(self) -> None:
        self._echoes += self._queue.read()
        if self._unread or not self._monitors or any(describe(packet)[0] not in self._monitors for packet in self._echoes):
            self._unread += self._echoes
            self._echoes.clear()

    def _verify_rules(self) -> None:
        """End a hold whose rules were removed. The agent then sees that replies do not wait, and empties the sync set."""
        if self.hold is not None and self.hold["run_id"] and not self._filter.is_intact():
            self._filter.end(discards=False)
            self._end(DROP)

    def _end(self, verdict: int) -> None:
        held = [
            *(batch.packets[-1] for batch in self._ledger.batches),
            *self._reading[0],
            *self._unread,
            *self._echoes,
            *self._queue.read(),
        ]
        if held:
            self._queue.decide_up_to(held[-1], verdict)
        self._late_verdict = verdict
        self._ledger.batches.clear()
        self._ledger.confirmed = self._began_at = self._replicas = self.hold = None
        self._reading[0].clear()
        self._unread.clear()
        self._exempt.clear()
        self._monitors.clear()
        self._echoes.clear()

    def _status(self) -> Status:
        standbys = {}
        awaited = self._standby
        needed = None if self._began_at is None else max(self._began_at, self._ledger.confirmed or 0)
        for name, member in self._members.items():
            if (offset := self._ledger.offset_of(member.stream)) is not None and member.is_following:
                is_complete = member is awaited and needed is not None and offset >= needed
                standbys[name] = Standby(run_id=member.run_id, offset=offset, is_complete=is_complete)
        connections = {"": self._primary, **self._members}
        problems = {name: connection.problem for name, connection in connections.items() if connection is not None and connection.problem}
        return Status(
            hold=self.hold,
            began_at=self._began_at,
            confirmed=self._ledger.confirmed,
            standbys={} if "" in problems else standbys,
            problems=problems,
            is_attached=self._replicas is not None,
            is_waiting=self._is_waiting or self._is_paused,
            is_empty=not (self._ledger.batches or self._reading[0] or self._unread),
        )

    @property
    def _standby(self) -> Member | None:
        return None if self.hold is None else self._members.get(self.hold["standby"])

    @property
    def has_work(self) -> bool:
        """Whether to keep running without an agent. The replies of a server that is gone are dropped just as well without a holder."""
        primary = self._primary
        return primary is not None and (self.hold is not None or self._is_paused) and not primary.is_absent

    # ------------------------------------------------------------------ one round

    def run_once(self, others: Sequence[socket.socket]) -> list[socket.socket]:
        """Send the requests that are due, wait for an event and handle it. Return those of `others` that are readable."""
        now_s = time.monotonic()
        batches = self._ledger.batches
        standby = self._standby
        is_absent = standby is None or not standby.is_following or self._ledger.offset_of(standby.stream) is None
        self._is_waiting = self.hold is not None and (is_absent or (bool(batches) and now_s - batches[0].since_s >= OVERDUE_S))
        delays_s = [self._query_primary(now_s), *(self._query(member, now_s) for member in self._members.values())]
        busy = [server for server in (self._primary, *self._members.values()) if server is not None and server.awaited_count]
        is_next_batch_due = (self._is_waiting or not batches) and not self._unread and self._primary not in busy
        if batches and not self._is_waiting:
            delays_s.append(OVERDUE_S)
        timeout_s = min((delay_s for delay_s in delays_s if delay_s is not None), default=None)
        sources: list[object] = [*busy, *others, self._wakeup, *((self._queue,) if is_next_batch_due else ())]
        readable = select.select(sources, (), (), timeout_s)[0]  # type: ignore[type-var]
        for source in readable:
            if source is self._queue:
                self._read_queue()
            elif source is self._primary:
                self._read_primary()
            elif isinstance(source, Member):
                source.read_answer()
            elif source is self._wakeup:
                os.eventfd_read(self._wakeup)
        self._release()
        return [other for other in others if other in readable]

    def _release(self) -> None:
        if self.hold is None and self._unread:
            self._end(self._late_verdict)
        if (standby := self._standby) is not None:
            self._ledger.confirm(standby.stream)
        if (newest := self._ledger.take_confirmed()) is not None:
            self._queue.decide_up_to(newest, ACCEPT)

    def _query(self, member: Member, now_s: float) -> float | None:
        """Query a member if that is due. Return the time until the next attempt, which grows while the standby stays behind."""
        if member.awaited_count and now_s - member.sent_at_s >= STANDBY_TIMEOUT_S:
            member.close(f"it did not respond within {STANDBY_TIMEOUT_S:g} s")
        is_awaited = member is self._standby and (self._is_waiting or bool(self._ledger.batches))
        if member.awaited_count or not (member.is_due or is_awaited):
            return None
        delay_s = min(MAX_QUERY_INTERVAL_S, (member.sent_at_s - self._active_at_s) / 4) - (now_s - member.sent_at_s)
        if delay_s > 0 and not member.is_due:
            return delay_s
        if member.is_ready(now_s):
            member.send(INFO, 1, now_s)
        member.is_due = member.is_due and not member.awaited_count and not member.problem
        return None if member.awaited_count or not is_awaited else MAX_QUERY_INTERVAL_S

    def _query_primary(self, now_s: float) -> float | None:
        """Read the primary's offset if that is due, and pause or resume its writes. Return the time until the next attempt."""
        primary = self._primary
        if primary is None or primary.awaited_count:
            return None
        is_renewal_due = self._is_waiting and now_s - primary.sent_at_s >= RENEW_PAUSE_S
        if not (self._unread or self._is_listing_due or is_renewal_due or self._is_waiting != self._is_paused):
            return RENEW_PAUSE_S if self._is_waiting else None
        if now_s - self._script.asked_at_s < MAX_QUERY_INTERVAL_S:
            return MAX_QUERY_INTERVAL_S
        if not primary.is_ready(now_s):
            if self.hold is None and primary.problem:
                self._is_listing_due = self._is_paused = False
            return MAX_QUERY_INTERVAL_S
        if self.hold is not None and primary.run_id != self.hold["run_id"]:
            primary.close("it is not the server whose replies are held")
            return MAX_QUERY_INTERVAL_S
        commands = self._commands(now_s)
        self._reading = self._unread + self._echoes, commands
        self._unread = []
        self._echoes = []
        self._is_listing_due = False
        primary.send(b"".join(commands), len(commands), now_s)
        if not primary.is_open:
            self._abandon_reading()
            return 0.0
        return None

    def _commands(self, now_s: float) -> list[bytes]:
        if self._is_waiting:
            return [*PAUSE, *((LIST_CLIENTS,) if self._unread or not self._is_paused or self._replicas is None else ())]
        commands = [UNPAUSE, INFO] if self._is_paused and now_s >= self._keeps_pause_until_s else [INFO]
        may_be_echo = self._ledger.readings_without_write >= ECHO_READINGS and now_s - self._looked_for_monitors_at_s >= ECHO_INTERVAL_S
        if may_be_echo or (self._monitors and self._is_listing_due):
            self._looked_for_monitors_at_s = now_s
            return [*commands, LIST_CLIENTS]
        is_listing_due = self._is_listing_due or (self.hold is not None and self._replicas is None)  # without a hold, it tests the login
        return [*commands, LIST_REPLICAS] if is_listing_due else commands

    def _abandon_reading(self) -> None:
        self._unread[:0] = self._reading[0]
        self._reading = [], []
        self._is_listing_due = True

    def _read_primary(self) -> None:
        primary = self._primary
        assert primary is not None
        replies = primary.receive()
        if replies is None:
            if not primary.is_open:
                self._abandon_reading()
            return
        if any(reply.startswith(BUSY) for reply in replies):
            self._release_during_script(primary.sent_at_s, is_running=replies[-1].startswith(BUSY))
            return
        packets, commands = self._reading
        has_list = commands[-1] in (LIST_CLIENTS, LIST_REPLICAS)
        info = replies[-1 - has_list]
        self._is_paused = commands[0] is PAUSE[0]
        replicas = ledger.replicas_of(info)
        if self.hold is not None and not has_list and replicas != self._replicas:  # another client may get the port of one that has left
            self._replicas = None
            self._abandon_reading()
            return
        now_s = time.monotonic()
        self._reading = [], []
        self._ledger.add(packets, info, now_s)
        if commands[-1] is LIST_CLIENTS:
            self._monitors.clear()
        if packets:
            self._active_at_s = now_s
        if self.hold is not None and self._began_at is None and self._ledger.stream is not None:
            self._began_at = self._ledger.stream.offset
        if has_list or self._is_paused:
            self._verify_rules()  # before they are replaced, or their removal would go unnoticed
        if self.hold is not None and has_list:
            self._replicas = replicas
            self._release_exempt(info, replies[-1])

    def _release_during_script(self, asked_at_s: float, *, is_running: bool) -> None:
        """The offset cannot be read while a script keeps the server busy, but an operator must be able to connect and kill it."""
        packets = self._reading[0]
        if is_running:
            self._script.observe(asked_at_s, time.monotonic(), (self.hold or UNKNOWN_HOLD)["busy_after_s"])
            waiting = packets.copy()
            packets.clear()
            for packet in waiting:
                connection, is_acceptance = describe(packet)
                if connection not in self._exempt and self._script.admits(connection, is_acceptance=is_acceptance):
                    self._queue.decide(packet, ACCEPT)
                else:
                    packets.append(packet)
        self._abandon_reading()
        self._read_queue()

    def _release_exempt(self, info: bytes, client_list: bytes) -> None:
        clients = ledger.clients_of(client_list)
        self._monitors |= {connection for connection, client in clients.items() if client.is_monitor}
        replicas = set([connection for connection, client in clients.items() if client.is_replica][:MAX_REPLICAS])
        if replicas == self._exempt and not self._is_paused:
            return
        if replicas != self._exempt:
            self._filter.exempt(replicas)
            self._exempt = replicas
            unread = [*self._unread, *self._echoes, *self._queue.read()]
            self._unread = []
            self._echoes = []
            for packet in unread:
                if describe(packet)[0] in replicas:
                    self._queue.decide(packet, ACCEPT)
                else:
                    self._unread.append(packet)
        for packet, is_released in self._ledger.take_exempt(info, clients, describe, is_paused=self._is_paused):
            self._queue.decide(packet, ACCEPT if is_released else DROP)


# ------------------------------------------------------------------ the process


def serve(holder: Holder, listener: socket.socket) -> None:
    """Serve one agent at a time, until there is neither an agent nor a hold."""
    agent = _accept(listener) if select.select((listener,), (), (), FIRST_AGENT_TIMEOUT_S)[0] else None
    while agent is not None or holder.has_work:
        if not holder.run_once([listener if agent is None else agent]):
            continue
        if agent is None:
            agent = _accept(listener)
        elif not _answer(holder, agent):
            agent.close()
            agent = None


def _accept(listener: socket.socket) -> socket.socket | None:
    connection = listener.accept()[0]
    try:
        peer_of(connection)
    except PermissionError:
        connection.close()
        return None
    connection.setblocking(False)  # noqa: FBT003 - the standard library's signature
    return connection


def _answer(holder: Holder, agent: socket.socket) -> bool:
    """Carry out the agent's request, and return whether the agent is still connected."""
    try:
        request = agent.recv(MAX_REQUEST_BYTES)
    except ConnectionError:
        return False
    if request:
        status = holder.handle(json.loads(request))
        with contextlib.suppress(ConnectionError):
            agent.send(json.dumps(status).encode())
    return bool(request)


def main(arguments: list[str]) -> int:
    """Print why this host cannot hold replies, or close standard output once the agent can connect."""
    group, node, port = arguments
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    packet_filter = HoldFilter(group, node, int(port))
    try:
        listener.bind(socket_name(group, node))
        packet_filter.verify_support()
        packet_filter.protect()
        holder = Holder(packet_filter, PacketQueue(int(port)))
    except OSError as error:
        sys.stdout.write(_obstacle(error, port))
        return 1
    listener.listen()
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    serve(holder, listener)
    return 0


def _obstacle(error: OSError, queue: str) -> str:
    if error.errno == errno.EADDRINUSE:
        return "another process has the holder's socket"
    if error.errno in (errno.EPERM, errno.EACCES, errno.EBUSY):
        return f"the agent lacks CAP_NET_ADMIN, or another program uses queue {queue} of the packet filter"
    return f"the kernel lacks one of the modules nf_tables, nft_compat, xt_NFQUEUE and nfnetlink_queue ({error.strerror})"
