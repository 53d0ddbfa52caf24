"""The protocol between agent and watchdog: one small JSON object per message, over a SOCK_SEQPACKET socket in the state directory.

Each request has one reply. Without a reply the outcome is unknown. Every field is validated; an invalid message gets an error reply and
never stops the watchdog. Times are absolute, in nanoseconds of the two clocks of deadline.py, so a delayed message is harmless.
"""

# No `from __future__ import annotations` here: the annotations of the messages are what their fields are checked against.

import json
import os
from collections.abc import Mapping
from typing import NamedTuple, cast

from agent.watchdog.address import parse_address
from agent.watchdog.deadline import TargetKind

VERSION = 1
"""Both sides refuse any other version."""
SOCKET_FILE = "watchdog.sock"
LOCK_FILE = "watchdog.lock"
GROUPS_FILE = "watchdog.groups.json"
PAUSES_FILE = "watchdog.pauses.json"
DEVICE_FILE = "watchdog.device.json"
LOG_FILE = "watchdog.log"
MAX_REQUEST_BYTES = 8192
MAX_REPLY_BYTES = 65536
MAX_GROUPS = 32
MAX_ADDRESSES = 16
MAX_SPARED_PEERS = 64
MAX_FENCE_BUDGET_S = 60.0
MAX_DEVICE_TIMEOUT_S = 600


class Malformed(ValueError):
    """An invalid message. The error text is one line."""


# ------------------------------------------------------------------ requests


class Hello(NamedTuple):
    """Request the watchdog's identity."""


class Register(NamedTuple):
    """Guard this service: fence it when its deadline passes, or if it is writable without one. Repeating the request is harmless."""

    group: str
    data_dir: str
    uid: int
    fence_budget_s: float
    addresses: tuple[str, ...] = ()
    """The VIPs, such as `192.0.2.100/24`, to remove from this host once the service is fenced. Omitted from the message if empty."""
    kind: str = TargetKind.POSTGRES.value
    """What `data_dir` refers to, as the value of a TargetKind. Omitted from the message for Postgres."""
    epoch: int = 0
    """With the three fields below, the first deadline of a service that is already writable and was never guarded. Otherwise 0."""
    boot_ns: int = 0
    raw_ns: int = 0
    nonce: str = ""


class HandOver(NamedTuple):
    """Allow the service to be writable until this deadline."""

    group: str
    epoch: int
    boot_ns: int
    raw_ns: int
    nonce: str


class AllowSuspension(NamedTuple):
    """Suspend the service, for at most `limit_s`, when a deadline of this epoch passes. It is refused if that could not be done."""

    group: str
    epoch: int
    limit_s: float
    spared_peers: tuple[str, ...] = ()
    """The clients that stay connected, such as `192.0.2.12:40000` or `[2001:db8::12]:40000`."""


class SuspendNow(NamedTuple):
    """Suspend the service, unless that has begun already. The reply is sent when its processes are stopped."""

    group: str
    epoch: int


class Continue(NamedTuple):
    """Continue the suspended service, and allow it to be writable until this deadline."""

    group: str
    epoch: int
    boot_ns: int
    raw_ns: int
    nonce: str


class Adopt(NamedTuple):
    """Request the armed deadline, when an agent starts. A suspended service is killed."""

    group: str


class FenceNow(NamedTuple):
    """Kill the service now. The reply is sent when it is proven dead, or after its fence_budget."""

    group: str


class Pause(NamedTuple):
    """Disarm the deadline, and fence nothing until the next HandOver, because a pause of this epoch has been committed."""

    group: str
    epoch: int


class Release(NamedTuple):
    """Disarm the deadline, because the service is not writable."""

    group: str


class Unregister(NamedTuple):
    """Stop guarding the service, because its group is no longer configured. It is refused while a deadline runs."""

    group: str


class Status(NamedTuple):
    """Request the state of all groups, for display."""


class UseDevice(NamedTuple):
    """Feed this watchdog device while all is healthy. An empty path disarms the device in use."""

    path: str
    timeout_s: int
    """The time without a keepalive after which the device should reset the host. The device may choose another timeout."""


SuspensionRequest = AllowSuspension | SuspendNow | Continue
Request = Hello | Register | HandOver | SuspensionRequest | Adopt | FenceNow | Pause | Release | Unregister | Status | UseDevice

# ------------------------------------------------------------------ replies


class Greeting(NamedTuple):
    """The watchdog's identity and clocks. Each protection is `yes` or the reason why it was denied."""

    protocol: int
    pid: int
    start_ticks: int
    boot_id: str
    time_namespace: int
    memory_locked: str
    real_time: str
    oom_protected: str
    device: str = ""
    """The watchdog device's status: `yes` with its timeout, or the problem. Empty if no device was requested."""


class Done(NamedTuple):
    """The request succeeded."""


class Acknowledged(NamedTuple):
    """This deadline is in force."""

    epoch: int
    boot_ns: int
    raw_ns: int
    nonce: str


class Fenced(NamedTuple):
    """The result of fencing. It is confirmed if no process is `left`."""

    left: int
    killed: int


class GroupReport(NamedTuple):
    """The state of one group. `phase` is held, armed, paused, suspended or fencing. Without a deadline, its fields are 0 and empty."""

    group: str
    data_dir: str
    uid: int
    fence_budget_s: float
    phase: str
    epoch: int
    boot_ns: int
    raw_ns: int
    nonce: str
    highest_epoch: int
    fences: int
    last_fence_ms: float


class Report(NamedTuple):
    """The state of all groups. `device` is as in Greeting."""

    groups: tuple[GroupReport, ...]
    device: str = ""


class Refused(NamedTuple):
    """The request changed nothing. `reason` is a Refusal's name in lower case, or `malformed`, `busy`, `forbidden`, `device` or `host`."""

    reason: str
    sentence: str


Reply = Greeting | Done | Acknowledged | Fenced | GroupReport | Report | Refused

_REQUESTS: dict[str, type[Request]] = {
    "hello": Hello,
    "register": Register,
    "hand_over": HandOver,
    "allow_suspension": AllowSuspension,
    "suspend_now": SuspendNow,
    "continue": Continue,
    "adopt": Adopt,
    "fence_now": FenceNow,
    "suspend": Pause,  # its name in released versions
    "release": Release,
    "unregister": Unregister,
    "status": Status,
    "use_device": UseDevice,
}
_REPLIES: dict[str, type[Reply]] = {
    "greeting": Greeting,
    "done": Done,
    "acknowledged": Acknowledged,
    "fenced": Fenced,
    "group": GroupReport,
    "report": Report,
    "refused": Refused,
}
_NAMES: dict[type, str] = {kind: name for name, kind in (*_REQUESTS.items(), *_REPLIES.items())}
_NO_DEFAULT = object()


def encode(message: Request | Reply) -> bytes:
    """Encode a message for the socket."""
    return json.dumps(_to_dict(message), separators=(",", ":")).encode()


def decode_request(data: bytes) -> Request:
    """Decode and validate a request. Raise Malformed if it is invalid."""
    if len(data) > MAX_REQUEST_BYTES:
        raise Malformed(f"the message is longer than {MAX_REQUEST_BYTES} bytes")
    request = _decode(_load(data), _REQUESTS)
    if isinstance(request, Register):
        check_registration(request)
    elif isinstance(request, UseDevice):
        check_device(request)
    return request


def decode_reply(data: bytes) -> Reply:
    """Decode a reply. Raise Malformed if it is invalid."""
    return _decode(_load(data), _REPLIES)


def check_registration(request: Register) -> None:
    """Raise Malformed unless the registration is valid. `/` is refused as a data directory, because every daemon runs there."""
    path = request.data_dir
    if request.kind not in set(TargetKind):
        raise Malformed(f"kind must be one of {', '.join(TargetKind)}")
    if request.kind == TargetKind.ADDRESSES:
        if path:
            raise Malformed("data_dir must be empty when only addresses are guarded")
        path = "/nothing"
    try:
        os.fsencode(path)
    except ValueError:
        raise Malformed("data_dir is not a valid path") from None
    if not path.startswith("/") or "\0" in path or not os.path.normpath(path).strip("/") or len(path) > 4095:
        raise Malformed("data_dir must be an absolute path other than /")
    if not 0 < request.fence_budget_s <= MAX_FENCE_BUDGET_S:
        raise Malformed(f"fence_budget_s must be greater than 0 and at most {MAX_FENCE_BUDGET_S:g}")
    if len(request.addresses) > MAX_ADDRESSES or not all(parse_address(text) for text in request.addresses):
        raise Malformed(f"addresses must have at most {MAX_ADDRESSES} entries of the form 192.0.2.100/24")


def check_device(request: UseDevice) -> None:
    """Raise Malformed unless the request has an absolute path and a supported timeout, or no path at all."""
    if request.path and (not request.path.startswith("/") or "\0" in request.path):
        raise Malformed("the path of the device is not absolute")
    if request.path and not 1 <= request.timeout_s <= MAX_DEVICE_TIMEOUT_S:
        raise Malformed(f"timeout_s of the device is not between 1 and {MAX_DEVICE_TIMEOUT_S}")


def _to_dict(message: Request | Reply) -> dict[str, object]:
    non_default = {key: value for key, value in message._asdict().items() if value != message._field_defaults.get(key, _NO_DEFAULT)}
    fields: dict[str, object] = {"is": _NAMES[type(message)], **non_default}
    if isinstance(message, Report):
        fields["groups"] = [_to_dict(group) for group in message.groups]
    return fields


def _load(data: bytes) -> object:
    try:
        return json.loads(data)
    except ValueError, RecursionError:
        raise Malformed("the message is not valid JSON") from None


def _decode[Message: Request | Reply](raw: object, kinds: Mapping[str, type[Message]]) -> Message:
    """Decode the message whose type is named by `is`, checking each field against its annotation."""
    if not isinstance(raw, dict):
        raise Malformed("the message is not a JSON object")
    name = raw.pop("is", None)
    kind = kinds.get(name) if isinstance(name, str) else None
    if kind is None:
        raise Malformed("unknown message type")
    raw = {**kind._field_defaults, **raw}  # fields that were added later have defaults, and are omitted when they equal them
    if raw.keys() != set(kind._fields):
        raise Malformed(f"{name} requires the fields {', '.join(kind._fields) or 'none'}")
    return cast("Message", kind._make(_checked(key, raw[key], kind.__annotations__[key]) for key in kind._fields))


def _checked(key: str, value: object, expected_type: object) -> object:
    if expected_type is int and isinstance(value, int) and not isinstance(value, bool) and 0 <= value < 1 << 63:
        return value
    if expected_type is float and isinstance(value, int | float) and not isinstance(value, bool) and abs(value) < 1e12:  # NaN fails too
        return float(value)
    if expected_type is str and isinstance(value, str) and (key != "group" or 0 < len(value) < 64) and len(value) < 4096:
        return value
    if expected_type == tuple[str, ...] and isinstance(value, list | tuple) and all(isinstance(text, str) for text in value):
        return tuple(value)
    if expected_type == tuple[GroupReport, ...] and isinstance(value, list):
        return tuple(_decode(group, {"group": GroupReport}) for group in value)
    raise Malformed(f"the field {key} has an invalid value")
