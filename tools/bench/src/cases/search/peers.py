"""Makes the data of the cases search-*, and runs tantivy and faiss on it.

The arguments are WordNet's directory, the file that caches the embeddings, a directory for the data, and the scale.
Each line of input names a method of `Peers` and its arguments, and is answered by one line. Times are CPU microseconds.
"""

import itertools
import random
import re
import sys
import time
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path
from typing import Any

import faiss
import numpy as np
import tantivy

MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSIONS, EMBEDDED, K = 384, 10_000, 10
TEXT_QUERIES, VECTOR_QUERIES, ITEM_QUERIES = 2000, 500, 20
ITEMS, KINDS = 100_000, 50

# The type checker's environment has no NumPy.
Array = Any


def read_glosses(wordnet: Path) -> list[str]:
    files = sorted(wordnet.glob("data.*"))
    if not files:
        sys.exit(f"no WordNet in {wordnet}: install it (Debian: apt install wordnet-base) or give --wordnet DIR")
    lines = (line for file in files for line in file.read_text().splitlines())
    return [line.partition(" | ")[2].strip() for line in lines if " | " in line]


def normalized(vectors: Array) -> Array:
    return (vectors / np.linalg.norm(vectors, axis=1, keepdims=True)).astype("<f4")


def embed(texts: list[str]) -> Array:
    # Only the first run needs these packages.
    import onnxruntime
    from huggingface_hub import hf_hub_download
    from tokenizers import Tokenizer

    print(f"embedding {len(texts)} glosses with {MODEL}", file=sys.stderr)
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.padding = None
    encode = tokenizer.compile().encode
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)
    vectors = []
    for text in texts:
        ids = np.array([encode(text).ids], np.int64)
        inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
        vectors.append(model.run(None, inputs)[0][0].mean(axis=0))
    return normalized(np.array(vectors))


def resized(vectors: Array, count: int) -> Array:
    """Cuts the vectors off, or adds blends of each with two of its 100 nearest, which cost less than embeddings."""
    if count <= len(vectors):
        return vectors[:count]
    _, nearest = faiss.knn(vectors, vectors, 101, faiss.METRIC_INNER_PRODUCT)
    own = np.arange(count - len(vectors)) % len(vectors)
    one, other = nearest[own, np.random.default_rng(1).integers(1, 101, size=(2, len(own)))]
    return np.concatenate([vectors, normalized(vectors[own] + 0.8 * vectors[one] + 0.6 * vectors[other])])


def tokenizing() -> Any:
    builder = tantivy.TextAnalyzerBuilder(tantivy.Tokenizer.simple())
    return builder.filter(tantivy.Filter.lowercase()).filter(tantivy.Filter.stopword("english"))


def text_queries(texts: list[str], count: int) -> dict[str, list[str]]:
    """Takes the words of each query from one random text, so frequent words are also asked for often."""
    chance, analyzer = random.Random(1), tokenizing().build()
    queries: dict[str, list[str]] = {"term": [], "conjunction": [], "phrase": []}
    while len(queries["term"]) < count:
        text = chance.choice(texts).lower()
        words = [word for word in analyzer.analyze(text) if word.isalpha()]
        pairs = [pair for pair in itertools.pairwise(re.findall(r"\w+", text)) if set(pair) <= set(words)]
        if pairs:
            queries["term"].append(chance.choice(words))
            queries["conjunction"].append(" ".join(chance.sample(words, 2)))
            queries["phrase"].append('"' + " ".join(chance.choice(pairs)) + '"')
    return queries


def background_micros() -> float:
    return (time.process_time() - time.thread_time()) * 1e6


def repeated(query: Callable[[], int]) -> str:
    """Returns the mean time of a query, and its total."""
    start = time.thread_time()
    totals = [query() for _ in range(ITEM_QUERIES)]
    return f"{(time.thread_time() - start) * 1e6 / ITEM_QUERIES} {totals[0]}"


class Peers:
    def __init__(self, wordnet: str, cache: str, out: str, scale: str) -> None:
        faiss.omp_set_num_threads(1)
        self.glosses = read_glosses(Path(wordnet))
        self.cache, self.out, self.scale = Path(cache), Path(out), float(scale)

    def versions(self) -> str:
        return ", ".join(f"{name} {version(name)}" for name in ["tantivy", "faiss-cpu"])

    def make_texts(self) -> None:
        """Writes the texts and each kind of query, one a line, and opens an empty index."""
        self.texts = list(itertools.islice(itertools.cycle(self.glosses), round(len(self.glosses) * self.scale)))
        self.queries = text_queries(self.texts, min(TEXT_QUERIES, len(self.texts)))
        for name, lines in {"texts": self.texts, **self.queries}.items():
            (self.out / name).write_text("\n".join(lines))
        self.open_index(tantivy.SchemaBuilder().add_text_field("text", tokenizer_name="english"), len(self.texts))

    def open_index(self, fields: Any, size: int) -> None:
        self.index, self.size = tantivy.Index(fields.build()), size
        self.index.register_tokenizer("english", tokenizing().filter(tantivy.Filter.stemmer("english")).build())
        # This much memory leaves one segment, which is the fastest to search.
        self.writer = self.index.writer(1 << 30, 1)
        self.counted = background_micros()

    def add(self, documents: list[Any], end: int) -> float:
        """Returns the time of tantivy's own threads since the last call, which leaves out Python's."""
        for document in documents:
            self.writer.add_document(document)
        if end == self.size:
            self.writer.commit()
            self.index.reload()
        before, self.counted = self.counted, background_micros()
        return self.counted - before

    def add_texts(self, first: str, end: str) -> float:
        return self.add([tantivy.Document(text=text) for text in self.texts[int(first) : int(end)]], int(end))

    def search(self, kind: str) -> str:
        """Returns the mean time and number of matches of one kind of query."""
        queries = self.queries[kind]
        if kind == "conjunction":
            queries = [query.replace(" ", " AND ") for query in queries]
        search, parse, fields = self.index.searcher().search, self.index.parse_query, ["text"]
        start = time.thread_time()
        matches = sum(search(parse(query, fields), K).count for query in queries)
        return f"{(time.thread_time() - start) * 1e6 / len(queries)} {matches / len(queries)}"

    def make_items(self) -> None:
        """Writes a random price and kind for each item, one a line, and opens an empty index."""
        chance, count = random.Random(1), round(ITEMS * self.scale)
        self.items = [(chance.randrange(10**7), f"kind{chance.randrange(KINDS)}") for _ in range(count)]
        for place, name in enumerate(["prices", "kinds"]):
            (self.out / name).write_text("\n".join(str(item[place]) for item in self.items))
        fields = tantivy.SchemaBuilder().add_integer_field("price", indexed=True, fast=True)
        self.open_index(fields.add_text_field("kind", fast=True, tokenizer_name="raw"), count)

    def add_items(self, first: str, end: str) -> float:
        items = self.items[int(first) : int(end)]
        return self.add([tantivy.Document(price=price, kind=kind) for price, kind in items], int(end))

    def top_ten(self) -> str:
        search = self.index.searcher().search
        return repeated(lambda: search(tantivy.Query.all_query(), K, order_by_field="price").count)

    def facet(self) -> str:
        aggregate, terms = self.index.searcher().aggregate, {"kinds": {"terms": {"field": "kind", "size": KINDS}}}
        return repeated(lambda: len(aggregate(tantivy.Query.all_query(), terms)["kinds"]["buckets"]))

    def make_vectors(self) -> None:
        """Writes the vectors and those of the queries, which are not among them, and opens an empty graph."""
        if not self.cache.exists():
            embed(random.Random(1).sample(sorted(set(self.glosses)), VECTOR_QUERIES + EMBEDDED)).tofile(self.cache)
        embedded = np.fromfile(self.cache, "<f4").reshape(-1, DIMENSIONS)
        self.vectors = resized(embedded[VECTOR_QUERIES:], round(EMBEDDED * self.scale))
        self.sought = embedded[: min(VECTOR_QUERIES, len(self.vectors))]
        self.vectors.tofile(self.out / "vectors")
        self.sought.tofile(self.out / "sought")
        _, self.exact = faiss.knn(self.sought, self.vectors, K, faiss.METRIC_INNER_PRODUCT)
        self.graph = faiss.IndexHNSWFlat(DIMENSIONS, 16, faiss.METRIC_INNER_PRODUCT)
        self.graph.hnsw.efConstruction = 200

    def add_vectors(self, first: str, end: str) -> float:
        start = time.thread_time()
        self.graph.add(self.vectors[int(first) : int(end)])
        return (time.thread_time() - start) * 1e6

    def knn(self, width: str) -> str:
        """Returns the mean time of a query, and the recall."""
        self.graph.hnsw.efSearch = int(width)
        start = time.thread_time()
        _, found = self.graph.search(self.sought, K)
        return f"{(time.thread_time() - start) * 1e6 / len(found)} {self.recall(*found.ravel())}"

    def recall(self, *found: str) -> float:
        """Returns the share of the exact neighbors among those that were found, of which each query has `K`."""
        return float((np.array(found, int).reshape(-1, K, 1) == self.exact[:, None, :]).any(axis=1).mean())


if __name__ == "__main__":
    peers = Peers(*sys.argv[1:])
    for request in sys.stdin:
        method, *arguments = request.split()
        print(getattr(peers, method)(*arguments), flush=True)
