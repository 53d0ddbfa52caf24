"""The errors that quorate raises deliberately. Each subclass tells the caller how to react.

QuorateError
├── ConfigurationError      the configuration is invalid: show its problems, exit 78, change nothing
├── UsageError              the command line is invalid: report it, exit 64
├── CoordinationError       the coordinator did not respond: the outcome is unknown, so read it back
│   └── CoordinationRefused     it rejected the request (a bad token, a network file system): the outcome is known
├── RequestRefused          the agent rejected an operator's request, and changed nothing
├── ActionError             an action failed, and the message says why; the next iteration decides again
│   ├── ActionTimeout           it timed out, and whatever it started was stopped
│   └── ActionTooLate           its lease ended before the irreversible step, so nothing was done
├── PeerError               another agent gave no trustworthy reply, so no acknowledgement from it counts
├── WatchdogError           the watchdog did not acknowledge, so no deadline moved
└── AlreadyRunning          another agent uses this node name or state directory, so this one does not start
"""

from __future__ import annotations

from agent.toolkit.security.masking import mask


class QuorateError(Exception):
    """Base class of all deliberate errors. The message is one line for the operator, without secrets."""

    def __str__(self) -> str:
        return mask(super().__str__())


class ConfigurationError(QuorateError):
    """The configuration is wrong. `problems` holds one line each: `file:line: path: what was expected`."""

    def __init__(self, problems: tuple[str, ...]) -> None:
        super().__init__("\n".join(problems))
        self.problems = problems


class UsageError(QuorateError):
    """The command was called wrongly."""


class CoordinationError(QuorateError):
    """The coordinator timed out or its response was lost. The outcome of the request is unknown."""


class CoordinationRefused(CoordinationError):
    """The coordinator rejected the request. Nothing was changed."""


class RequestRefused(QuorateError):
    """The agent rejected an operator's request. Nothing was changed."""


class PeerError(QuorateError):
    """Another agent timed out, or its reply cannot be trusted."""


class WatchdogError(QuorateError):
    """The watchdog did not acknowledge. The deadline that it acknowledged last is the one in force."""


class AlreadyRunning(QuorateError):
    """Another agent has locked this node's state directory."""
