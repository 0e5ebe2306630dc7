"""A bridge with a name server, and hosts on it that each have a network namespace and an address."""

import base64
import http.client
import itertools
import os
import socket
import struct
from collections.abc import Callable

from support import in_background, run

GATEWAY = "10.57.0.1"

_numbers = itertools.count()


class Network:
    """`resolve` returns the addresses that a name has at the moment."""

    def __init__(self, resolve: Callable[[str], list[str]]) -> None:
        assert os.getppid() == 1, "start the tests with packaging/tests/run, which gives them namespaces of their own"
        self.resolve = resolve
        self.free = [f"10.57.0.{n}" for n in range(2, 250)]
        self.closed = False
        run("ip", "link", "set", "lo", "up")
        # A bridge would otherwise change its hardware address as hosts come and go.
        run("ip", "link", "add", "name", "hosts", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "hosts")
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((GATEWAY, 53))
        self.socket.settimeout(0.2)
        self.name_server = in_background(self.serve_names)

    def serve_names(self) -> None:
        while not self.closed:
            try:
                query, sender = self.socket.recvfrom(512)
            except TimeoutError:
                continue
            self.socket.sendto(self.answer(query), sender)

    def answer(self, query: bytes) -> bytes:
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        addresses = self.resolve(".".join(labels))
        response, no_such_name = 0x8580, 3
        flags = response if addresses else response | no_such_name
        asks_for_ipv4 = query[at + 1 : at + 3] == b"\0\1"
        # Each record points back at the question's name, and has the type A, the class IN and no time to live.
        records = [struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(it) for it in addresses if asks_for_ipv4]
        return query[:2] + struct.pack("!5H", flags, 1, len(records), 0, 0) + query[12 : at + 5] + b"".join(records)

    def close(self) -> None:
        self.closed = True
        self.name_server.join()
        self.socket.close()
        run("ip", "link", "delete", "hosts")


class Host:
    """Gets an address that no host had before, unless it is given one."""

    def __init__(self, network: Network, name: str, address: str | None = None) -> None:
        self.name = name
        self.address = address or network.free.pop(0)
        self.namespace = f"host{next(_numbers)}"
        # Derived from the address, so that the neighbours' caches stay right when another host takes that over.
        hardware = "02:00:" + socket.inet_aton(self.address).hex(":")
        outside = f"""netns add {self.namespace}
            link add name {self.namespace} up master hosts type veth peer name eth0 address {hardware} netns {self.namespace}"""
        run("ip", "-batch", "-", stdin=outside + "\n")
        inside = f"link set lo up\naddress add {self.address}/24 dev eth0\nlink set eth0 up\nroute add default via {GATEWAY}\n"
        run("ip", "-netns", self.namespace, "-batch", "-", stdin=inside)

    def close(self) -> None:
        run("ip", "-batch", "-", stdin=f"link delete {self.namespace}\nnetns delete {self.namespace}\n")


def get(address: str, port: int, path: str, login: str = "", timeout: float = 10) -> tuple[int, str]:
    """Returns the status and body of an HTTP request, or the status 0 if there is no answer. `login` is USER:PASSWORD."""
    headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
    connection = http.client.HTTPConnection(address, port, timeout=timeout)
    try:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return 0, str(error)
    finally:
        connection.close()
