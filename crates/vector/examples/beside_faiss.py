"""Measures faiss and the example `knn` on the same clustered vectors, by thread CPU time.

pip install faiss-cpu
cargo build --release -p coterie-vector --example knn
python3 crates/vector/examples/beside_faiss.py target/release/examples/knn [VECTORS]
"""

import subprocess
import sys
import tempfile
import time

import faiss
import numpy as np

DIMENSIONS, QUERIES, K = 384, 1000, 10


def clustered(count):
    """Returns unit vectors in overlapping clusters, with most of their variance in 48 dimensions."""
    random = np.random.default_rng(1)
    centers = 0.6 * random.normal(size=(100, 48))
    points = centers[random.integers(100, size=count)] + random.normal(size=(count, 48))
    vectors = points @ random.normal(size=(48, DIMENSIONS)) + 2 * random.normal(size=(count, DIMENSIONS))
    return (vectors / np.linalg.norm(vectors, axis=1, keepdims=True)).astype("<f4")


def timed(work, vectors, *arguments):
    start = time.thread_time()
    result = work(vectors, *arguments)
    return result, (time.thread_time() - start) * 1e6 / len(vectors)


def measure_faiss(vectors, queries):
    faiss.omp_set_num_threads(1)
    index = faiss.IndexHNSWFlat(DIMENSIONS, 16, faiss.METRIC_INNER_PRODUCT)
    index.hnsw.efConstruction = 200
    print(f"faiss linking: {timed(index.add, vectors)[1]:.0f} µs")
    _, exact = faiss.knn(queries, vectors, K, faiss.METRIC_INNER_PRODUCT)
    for width in [16, 24, 32, 48, 64, 96, 128]:
        index.hnsw.efSearch = width
        (_, found), micros = timed(index.search, queries, K)
        recall = (found[:, :, None] == exact[:, None, :]).sum() / exact.size
        print(f"faiss width {width}: recall {recall:.4f}, {micros:.0f} µs", flush=True)


def main(program, count="10000"):
    vectors = clustered(int(count) + QUERIES)
    measure_faiss(vectors[:-QUERIES], vectors[-QUERIES:])
    with tempfile.NamedTemporaryFile() as file:
        vectors.tofile(file.name)
        subprocess.run([program, file.name, str(DIMENSIONS)], check=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
