from __future__ import annotations

from collections.abc import Iterator

import pytest
from harness import Network


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: item.get_closest_marker("waits") is None)


@pytest.fixture
def network() -> Iterator[Network]:
    if not Network.is_available():
        pytest.skip("network namespaces need root")
    with Network() as hosts:
        yield hosts
