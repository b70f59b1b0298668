"""Call ids, by which a write takes effect once however often it is sent."""

from __future__ import annotations

import secrets
import time
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass

from . import kv_pb2

Lane = tuple[int, int]
"""The number of a lane, and the `began_ms` of its latest call."""


def new_client_number() -> int:
    """Random, and not 0."""
    return secrets.randbelow(2**64 - 1) + 1


@dataclass
class ClockOffset:
    """How far the servers' clock was ahead of the client's at the latest refusal by any shard."""

    milliseconds: int = 0


class CallSeries:
    """Gives the ids of one client's calls to one shard."""

    def __init__(
        self,
        client: int,
        wall: Callable[[], float] = time.time,
        lanes: list[Lane] | None = None,
        latest_offset: ClockOffset | None = None,
    ) -> None:
        """lanes: those that no open call has. The series of all shards share that list, and `latest_offset`."""
        self._client = client
        self._lanes = [] if lanes is None else lanes
        self._wall = wall
        self._number = 0
        self._open: OrderedDict[int, Lane] = OrderedDict()
        """The lane of each open call."""
        self._latest_offset = latest_offset or ClockOffset()
        self._offset_ms = self._latest_offset.milliseconds
        """How far the shard's clock is ahead of the client's."""
        self._floor_ms = 0

    def begin(self, call: kv_pb2.CallId) -> None:
        """Opens a call, and fills in its id. `end` must follow, whatever becomes of it."""
        self._number += 1
        began_ms = max(self._now_ms() + self._offset_ms, self._floor_ms + 1) % 2**64
        lane, previous_ms = self._lanes.pop() if self._lanes else (new_client_number(), 0)
        if began_ms < previous_ms:
            # The shards' offsets differ. In that lane, a server would take this call for over, and free its result.
            lane = new_client_number()
        self._open[self._number] = (lane, began_ms)
        call.client, call.number, call.first_open = self._client, self._number, next(iter(self._open))
        call.lane, call.began_ms = lane, began_ms

    def end(self, call: kv_pb2.CallId) -> None:
        """The client will not send this call again."""
        if lane := self._open.pop(call.number, None):
            self._lanes.append(lane)

    def adjust(self, server_time_ms: int, floor_ms: int) -> None:
        """Takes in the times of a refusal with the reason TOO_OLD, so that the shard accepts the next call."""
        if server_time_ms:
            self._offset_ms = server_time_ms - self._now_ms()
            self._latest_offset.milliseconds = self._offset_ms
        self._floor_ms = floor_ms

    def _now_ms(self) -> int:
        return int(self._wall() * 1000)
