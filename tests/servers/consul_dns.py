"""A DNS client for Consul that locates the instances of a service by their SRV records and the accompanying addresses."""

import socket
import struct

_SRV = 33
_A = 1


def instances(server: str, port: int, name: str) -> list[tuple[str, int]]:
    """Return the address and port of every instance of `name`, or an empty list if there is none or Consul does not respond."""
    question = b"".join(bytes([len(part)]) + part.encode() for part in name.split(".")) + b"\0" + struct.pack("!HH", _SRV, 1)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.settimeout(2)
        try:
            udp.sendto(struct.pack("!6H", 7, 0x0100, 1, 0, 0, 0) + question, (server, port))
            answer = udp.recv(65535)
        except OSError:
            return []
    records = list(_records(answer, 12 + len(question)))
    ports = [struct.unpack("!H", data[4:6])[0] for kind, data in records if kind == _SRV]
    addresses = [socket.inet_ntoa(data) for kind, data in records if kind == _A]
    return list(zip(addresses, ports, strict=True))


def _records(answer: bytes, offset: int) -> list[tuple[int, bytes]]:
    """Return the type and data of every record after the question section."""
    records = []
    for _ in range(sum(struct.unpack("!3H", answer[6:12]))):
        while answer[offset] and answer[offset] < 0xC0:
            offset += 1 + answer[offset]
        offset += 2 if answer[offset] else 1
        kind, _, _, length = struct.unpack("!HHIH", answer[offset : offset + 10])
        records.append((kind, answer[offset + 10 : offset + 10 + length]))
        offset += 10 + length
    return records
