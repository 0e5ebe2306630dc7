"""Measures faiss and the example `knn` on the same clustered vectors, by thread CPU time.

pip install faiss-cpu
cargo build --release -p coterie-vector --example knn
python3 crates/vector/examples/beside_faiss.py target/release/examples/knn [VECTORS]
"""

import subprocess
import sys
import tempfile
import time
from typing import Any

import faiss
import numpy as np

DIMENSIONS, QUERIES, K = 384, 1000, 10
# The two take turns after so many vectors, so that other load on the machine slows both alike.
TURN = 200

# The type checker's environment has neither faiss nor NumPy.
Array = Any


def clustered(count: int) -> Array:
    """Returns unit vectors in overlapping clusters, with most of their variance in 48 dimensions."""
    random = np.random.default_rng(1)
    centers = 0.6 * random.normal(size=(100, 48))
    points = centers[random.integers(100, size=count)] + random.normal(size=(count, 48))
    vectors = points @ random.normal(size=(48, DIMENSIONS)) + 2 * random.normal(size=(count, DIMENSIONS))
    return (vectors / np.linalg.norm(vectors, axis=1, keepdims=True)).astype("<f4")


class Faiss:
    def __init__(self, vectors: Array) -> None:
        faiss.omp_set_num_threads(1)
        self.vectors = vectors
        self.index = faiss.IndexHNSWFlat(DIMENSIONS, 16, faiss.METRIC_INNER_PRODUCT)
        self.index.hnsw.efConstruction = 200

    def run(self, request: str, first: int, end: int, *options: int) -> tuple[int, Array]:
        start, found = time.thread_time_ns(), []
        if request == "add":
            self.index.add(self.vectors[first:end])
        else:
            self.index.hnsw.efSearch = options[0]
            found = self.index.search(self.vectors[first:end], K)[1].ravel()
        return time.thread_time_ns() - start, found


class Coterie:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process

    def run(self, *request: str | int) -> tuple[int, Array]:
        assert self.process.stdout
        print(*request, file=self.process.stdin, flush=True)
        nanoseconds, *found = map(int, self.process.stdout.readline().split())
        return nanoseconds, found


def in_turns(peers: list[Faiss | Coterie], request: str, first: int, end: int, *options: int) -> list[tuple[float, Array]]:
    """Returns each peer's microseconds for one vector, and its results."""
    turns = [[peer.run(request, at, min(at + TURN, end), *options) for peer in peers] for at in range(first, end, TURN)]
    by_peer = [zip(*runs, strict=True) for runs in zip(*turns, strict=True)]
    return [(sum(times) / 1000 / (end - first), np.concatenate(found)) for times, found in by_peer]


def compare(peers: list[Faiss | Coterie], vectors: Array, count: int) -> None:
    print("            faiss           Coterie")
    print("linking   ", *(f"{micros:4.0f} µs        " for micros, _ in in_turns(peers, "add", 0, count)))
    _, exact = faiss.knn(vectors[count:], vectors[:count], K, faiss.METRIC_INNER_PRODUCT)

    def recall(found: Array) -> Array:
        return (found.reshape(-1, K, 1) == exact[:, None, :]).sum() / exact.size

    for width in [16, 32, 64, 80, 88, 96, 128]:
        results = in_turns(peers, "search", count, len(vectors), width)
        print(f"width {width:<4}", *(f"{micros:4.0f} µs {recall(found):.4f} " for micros, found in results))


def main(program: str, count: str = "10000") -> None:
    vectors = clustered(int(count) + QUERIES)
    with tempfile.NamedTemporaryFile() as file:
        vectors.tofile(file.name)
        command = [program, file.name, str(DIMENSIONS)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            compare([Faiss(vectors), Coterie(process)], vectors, int(count))


if __name__ == "__main__":
    main(*sys.argv[1:])
