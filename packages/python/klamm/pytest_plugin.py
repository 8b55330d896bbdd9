"""What pytest finds once klamm is installed."""

from collections.abc import Iterator

import pytest

from klamm import Broker


@pytest.fixture(scope="session")
def klamm_bootstrap() -> Iterator[str]:
    """The address of a broker for this run's tests, such as 127.0.0.1:40123; with pytest-xdist each worker has its own."""
    with Broker() as broker:
        yield broker.bootstrap
