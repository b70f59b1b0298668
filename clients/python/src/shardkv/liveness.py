"""Whether the other end of a connection is still there. No I/O: the connection tells what happens and when."""

from __future__ import annotations

import enum

LOOK_SECONDS = 0.2
"""How often `look` is called while the loop runs."""
PROBE_AFTER_SECONDS = 1.0
"""How long a node may be silent while an answer is due, before it is probed."""
SILENCE_SECONDS = 2.0
"""How long a node may be silent after a probe, before the connection counts as dead."""
IDLE_SECONDS = 30.0
"""An idle connection is probed as often, so that its next call does not find it dead."""
SUSPECT_AT_LOOK, GIVE_UP_FROM_LOOK = 2, 3
"""Counted from the probe. Time alone proves nothing: this process may have been held up, and have read nothing."""


class Step(enum.Enum):
    """What to do about a connection."""

    NOTHING = enum.auto()
    PROBE = enum.auto()
    SUSPECT = enum.auto()
    GIVE_UP = enum.auto()


class Liveness:
    """A request may stay without an answer, as one that was cancelled or that waits. A probe must be answered."""

    def __init__(self, now: float) -> None:
        self._heard_at = now
        self._waiting_since: float | None = None
        """When the connection began to wait for a sign of life."""
        self._probed_at: float | None = None
        self._looks = 0
        """The number of checks since the probe was sent."""
        self._sent_bytes = 0
        self._was_blocked = False

    @property
    def is_suspect(self) -> bool:
        """The probe's answer is late."""
        return self._probed_at is not None and self._looks >= SUSPECT_AT_LOOK

    def sent(self, now: float) -> None:
        """A request left."""
        if self._waiting_since is None:
            self._waiting_since = now

    def heard(self, now: float, is_answer_due: bool) -> None:
        """Bytes came."""
        self._heard_at = now
        self._waiting_since = now if is_answer_due else None
        self._probed_at = None

    def look(self, now: float, sent_bytes: int = 0, is_blocked: bool = False) -> Step:
        """Is told how many bytes have left the socket so far, and whether a backlog waits for the other end.

        A few bytes leave even if the node hangs. Only a backlog that moves proves life.
        """
        if self._was_blocked and sent_bytes > self._sent_bytes:
            self.heard(now, True)  # a large request is on its way, and cannot have been answered yet
        self._sent_bytes, self._was_blocked = sent_bytes, is_blocked
        if self._probed_at is not None:
            self._looks += 1
            if self._looks >= GIVE_UP_FROM_LOOK and now - self._probed_at >= SILENCE_SECONDS:
                return Step.GIVE_UP
            return Step.SUSPECT if self._looks == SUSPECT_AT_LOOK else Step.NOTHING
        if self._waiting_since is None:
            is_probe_due = now - self._heard_at >= IDLE_SECONDS
        else:
            is_probe_due = now - self._waiting_since >= PROBE_AFTER_SECONDS
        if not is_probe_due:
            return Step.NOTHING
        self._probed_at, self._looks = now, 0
        return Step.PROBE
