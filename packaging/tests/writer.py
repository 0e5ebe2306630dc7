"""A Redis client that keeps writing, and checks that no acknowledged write is lost."""

import contextlib
import itertools
import random
import socket
import ssl
import time
from collections.abc import Callable

from support import check_threads, eventually, in_background


class Refused(Exception):
    """An error reply."""


class Connection:
    def __init__(self, address: str, password: str, tls: ssl.SSLContext | None = None) -> None:
        plain = socket.create_connection((address, 6379), timeout=5)
        # The file keeps the connection open.
        with tls.wrap_socket(plain) if tls else plain as connected:
            self.file = connected.makefile("rwb")
        try:
            self.call("AUTH", password)
        except (OSError, Refused):
            self.close()
            raise

    def call(self, *words: str) -> str | list[str]:
        self.file.write((f"*{len(words)}\r\n" + "".join(f"${len(it)}\r\n{it}\r\n" for it in words)).encode())
        self.file.flush()
        return self.read()

    def read(self) -> str | list[str]:
        line = self.file.readline().decode()
        if not line.endswith("\r\n"):
            raise ConnectionError("the connection was closed")
        kind, rest = line[0], line[1:-2]
        if kind == "-":
            raise Refused(rest)
        if kind == "*":
            return [str(self.read()) for _ in range(int(rest))]
        if kind == "$":
            return "" if rest == "-1" else self.file.read(int(rest) + 2)[:-2].decode()
        return rest

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self.file.close()


class Writer:
    """Writes new keys through any of the `addresses`, which stand for a load balancer."""

    def __init__(self, addresses: Callable[[], list[str]], password: str, tls: ssl.SSLContext | None = None) -> None:
        self.addresses, self.password, self.tls = addresses, password, tls
        self.acknowledged: list[str] = []
        self.times = [time.monotonic()]
        self.closed = False
        self.thread = in_background(self.write)

    def connect(self, address: str) -> contextlib.closing[Connection]:
        return contextlib.closing(Connection(address, self.password, self.tls))

    def write(self) -> None:
        keys = (f"key:{n}" for n in itertools.count())
        while not self.closed:
            if addresses := self.addresses():
                with contextlib.suppress(OSError, Refused), self.connect(random.choice(addresses)) as connection:
                    for key in itertools.islice(keys, 10):
                        assert connection.call("SET", key, key) == "OK"
                        self.acknowledged.append(key)
                        self.times.append(time.monotonic())
                        time.sleep(0.05)
            time.sleep(0.05)

    def check(self) -> float:
        """Checks that writes succeed, and that every address has all of them. Returns the longest pause since the last check."""
        count = len(self.acknowledged)
        eventually("more writes are acknowledged", lambda: len(self.acknowledged) >= count + 10)
        keys, addresses = self.acknowledged.copy(), self.addresses()
        assert addresses, "no node is ready"
        for address in addresses:
            with self.connect(address) as connection:
                lost = [key for key, value in zip(keys, connection.call("MGET", *keys), strict=True) if key != value]
            assert not lost, f"{address} lacks {len(lost)} of {len(keys)} acknowledged writes, the first being {lost[0]}"
        check_threads()
        times = self.times.copy()
        del self.times[: len(times) - 1]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def close(self) -> None:
        self.closed = True
        self.thread.join()
