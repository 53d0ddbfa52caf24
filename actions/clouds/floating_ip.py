"""The base of the routes that make a provider send a floating address to the leader's host.

The address is only ever assigned, never released, so no failover waits for the provider. Until the next leader has taken it, the former
one drops its packets, because its local address (actions/vip/address.py) has gone.
"""

from __future__ import annotations

from typing import ClassVar

from pydantic import BaseModel

from actions.endpoint import FLOATING_IP_PREFIX, LeaderEndpoint
from actions.vip.interfaces import Address


class FloatingIp[OptionsT: BaseModel](LeaderEndpoint[OptionsT]):
    """The assignment of one address. No provider has a compare-and-set, so a former leader's late request is corrected afterwards."""

    watches_for_late_updates: ClassVar[bool] = True

    def __init__(self, options: OptionsT, address: Address) -> None:
        super().__init__(options)
        self._address = address

    @property
    def name(self) -> str:
        return f"{FLOATING_IP_PREFIX}{self._address} ({self.kind})"
