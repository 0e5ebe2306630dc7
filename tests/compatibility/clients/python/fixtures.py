"""Tests that use the fixtures of pytest-redis. The arguments go to pytest."""

import sys

import pytest
from checks import equal


@pytest.mark.parametrize("run", range(2))
def test_each_test_starts_empty(redisdb, run):
    assert "coterie_version" in redisdb.info("server")
    equal(redisdb.incr("runs"), 1)


if __name__ == "__main__":
    equal(pytest.main([__file__, "-p", "no:cacheprovider", *sys.argv[1:]]), pytest.ExitCode.OK)
    print("done")
