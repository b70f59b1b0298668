"""Versions and the clock that stamps them."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shardkv import InvalidArgumentError, Version
from shardkv.versions import END_MS, FOLLOWED_MS, NO_VERSION, VersionClock

WORDS = st.integers(0, 2**64 - 1)


@given(WORDS, WORDS, WORDS, WORDS)
def test_texts_sort_as_versions_do_and_read_back(time: int, writer: int, other_time: int, other_writer: int) -> None:
    version, other = Version(time, writer), Version(other_time, other_writer)
    assert len(str(version)) == 32
    assert Version.parse(str(version)) == version
    assert (str(version) < str(other)) == (version < other)


@pytest.mark.parametrize("text", ["", "0" * 31, "0" * 33, "G" * 32, "A" * 32, "0" * 31 + "\n"])
def test_other_texts_are_no_versions(text: str) -> None:
    with pytest.raises(InvalidArgumentError):
        Version.parse(text)


@given(st.lists(st.one_of(st.floats(-1e10, 1e12), st.integers(0, 2**64 - 1))), st.booleans())
def test_no_two_stamps_are_equal_whatever_happens_to_the_clock(events: list[int | float], is_conditional: bool) -> None:
    wall = 1_700_000_000.0
    clock = VersionClock(lambda: wall, writer=7)
    stamps = {clock.stamp(is_conditional=is_conditional)}
    for event in events:
        above = NO_VERSION
        if isinstance(event, float):
            wall = event
        else:
            above = Version(event, 2**64 - 1)
        stamp = clock.stamp(above, is_conditional=is_conditional)
        assert stamp > above or above.time >> 16 >= END_MS
        assert stamp not in stamps and stamp.is_conditional == is_conditional
        assert stamp.time >> 16 <= END_MS + FOLLOWED_MS
        stamps.add(stamp)


def test_stamps_increase_though_the_clock_goes_back() -> None:
    wall = 1_700_000_000.0
    clock = VersionClock(lambda: wall)
    first = clock.stamp()
    wall -= 60
    assert clock.stamp().time == first.time + 1


def test_a_clock_that_is_far_ahead_takes_no_other_along() -> None:
    wall = 1_700_000_000.0
    clock = VersionClock(lambda: wall)
    near = clock.stamp(Version(1_700_000_060_000 << 16, 2))
    assert near.time == (1_700_000_060_000 << 16) + 1
    far = Version(END_MS - 1 << 16, 2)
    assert clock.stamp(far).time == clock.stamp(far).time == far.time + 1
    assert clock.stamp().time == near.time + 1
    wall += 10 * 365 * 86_400
    assert clock.stamp().time == int(wall * 1000) << 16
    wall = 1_700_000_000.0
    assert clock.stamp().time == int(wall * 1000) << 16


@pytest.mark.parametrize("writer", [0, 1, 2**64 - 1])
def test_every_writer_has_a_number_of_either_kind(writer: int) -> None:
    clock = VersionClock(writer=writer)
    assert clock.stamp().writer >= 2 and not clock.stamp().is_conditional
    assert clock.stamp(is_conditional=True).is_conditional
