"""Call ids, by which a write takes effect once however often it is sent."""

from __future__ import annotations

import secrets
import time
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass

from . import fields, kv_pb2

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
        call.client = self._client
        call.number, call.first_open, call.began_ms, call.lane = self._open_call()

    def begin_encoded(self) -> tuple[int, bytes]:
        """Like `begin`, but returns the call's number and its encoded id."""
        number, first_open, began_ms, lane = self._open_call()
        return number, fields.call_id(self._client, number, first_open, began_ms, lane)

    def _open_call(self) -> tuple[int, int, int, int]:
        self._number = number = self._number + 1
        now_ms = self._now_ms() + self._offset_ms
        began_ms = (now_ms if now_ms > self._floor_ms else self._floor_ms + 1) % 2**64
        lane, previous_ms = self._lanes.pop() if self._lanes else (new_client_number(), 0)
        if began_ms < previous_ms:
            # The shards' offsets differ. In that lane, a server would take this call for over, and free its result.
            lane = new_client_number()
        self._open[number] = (lane, began_ms)
        return number, next(iter(self._open)), began_ms, lane

    def end(self, number: int) -> None:
        """The client will not send the call with this number again."""
        if lane := self._open.pop(number, None):
            self._lanes.append(lane)

    def adjust(self, server_time_ms: int, floor_ms: int) -> None:
        """Takes in the times of a refusal with the reason TOO_OLD, so that the shard accepts the next call."""
        if server_time_ms:
            self._offset_ms = server_time_ms - self._now_ms()
            self._latest_offset.milliseconds = self._offset_ms
        self._floor_ms = floor_ms

    def _now_ms(self) -> int:
        return int(self._wall() * 1000)
