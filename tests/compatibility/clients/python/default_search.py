"""redis-om, RedisVL, LangChain and LangGraph with their default settings: see ../failover.rs.

A job is a passage that each of them stores. Its producer and the worker must both find it with their first query.
"""

import operator
import os
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import Annotated, TypedDict

import numpy as np
from checks import equal, report
from langchain_core.embeddings import Embeddings
from langchain_redis import RedisVectorStore
from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from minilm import DIMENSIONS, embed
from redis import Redis
from redis_om import Field, JsonModel, KNNExpression, Migrator, VectorFieldOptions, get_redis_connection
from redisvl.index import SearchIndex
from redisvl.query import HybridQuery, VectorQuery
from redisvl.query.filter import Tag

URL = os.environ["REDIS_URL"]

# Each question shares only its meaning with its answer.
TOPICS = [
    ("How do I get my money back?", "Refunds are paid within five days."),
    ("Will I need an umbrella?", "Heavy rain is forecast for tomorrow."),
    ("What should my puppy eat?", "Young dogs thrive on meat and rice."),
]


class Passage:
    def __init__(self, name):
        self.name = name
        self.question, self.answer = TOPICS[zlib.crc32(name.encode()) % len(TOPICS)]
        self.text = f"{self.answer} See {name}."
        self.vector = embed(self.text)
        self.blob = np.array(self.vector, dtype="<f4").tobytes()


class MiniLM(Embeddings):
    def embed_documents(self, texts):
        return [embed(text) for text in texts]

    def embed_query(self, text):
        return embed(text)


COSINE = VectorFieldOptions.flat(VectorFieldOptions.TYPE.FLOAT32, DIMENSIONS, VectorFieldOptions.DISTANCE_METRIC.COSINE)


class Note(JsonModel, index=True):
    name: str = Field(index=True)
    text: str = Field(index=True, full_text_search=True)
    vector: list[float] = Field(index=True, vector_options=COSINE)
    distance: float | None = None

    class Meta:
        database = get_redis_connection(url=URL)


class RedisOm:
    def __init__(self):
        Migrator(conn=Note.db()).run()

    def add(self, passage):
        Note(name=passage.name, text=passage.text, vector=passage.vector).save()

    def check(self, passage):
        equal([it.text for it in Note.find((Note.name == passage.name) & (Note.text % passage.name)).all()], [passage.text])
        nearest = KNNExpression(k=1, vector_field=Note.vector, score_field=Note.distance, reference_vector=passage.blob)
        equal([it.name for it in Note.find(knn=nearest).all()], [passage.name])


class RedisVl:
    def __init__(self):
        fields = [
            {"name": "name", "type": "tag"},
            {"name": "text", "type": "text"},
            {"name": "vector", "type": "vector", "attrs": {"dims": DIMENSIONS, "algorithm": "hnsw"}},
        ]
        self.index = SearchIndex.from_dict({"index": {"name": "redisvl"}, "fields": fields}, redis_url=URL)
        self.index.create()

    def add(self, passage):
        self.index.load([{"name": passage.name, "text": passage.text, "vector": passage.blob}])

    def check(self, passage):
        filtered = VectorQuery(embed(passage.question), "vector", ["text"], Tag("name") == passage.name)
        equal([it["text"] for it in self.index.query(filtered)], [passage.text])
        hybrid = HybridQuery(passage.name, "text", passage.vector, "vector", return_fields=["name"])
        equal(self.index.query(hybrid)[0]["name"], passage.name)


class LangChain:
    def __init__(self):
        self.store = RedisVectorStore(MiniLM(), index_name="langchain", redis_url=URL)

    def add(self, passage):
        self.store.add_texts([passage.text])

    def check(self, passage):
        equal(self.store.similarity_search(passage.text)[0].page_content, passage.text)
        retrieved = self.store.as_retriever().invoke(passage.question)
        assert retrieved[0].page_content.startswith(passage.answer), retrieved


class Conversation(TypedDict):
    lines: Annotated[list[str], operator.add]


class LangGraph:
    def __init__(self):
        saver = RedisSaver(URL)
        self.store = RedisStore(Redis.from_url(URL), index={"dims": DIMENSIONS, "embed": MiniLM(), "fields": ["text"]})
        saver.setup()
        self.store.setup()
        graph = StateGraph(Conversation).add_node("remember", self.remember).add_edge(START, "remember")
        self.graph = graph.compile(checkpointer=saver, store=self.store)

    @staticmethod
    def remember(state, config, store):
        store.put(("memories",), config["configurable"]["thread_id"], {"text": state["lines"][0]})
        return {"lines": ["Noted."]}

    def add(self, passage):
        self.graph.invoke({"lines": [passage.text]}, {"configurable": {"thread_id": passage.name}})

    def check(self, passage):
        history = self.graph.get_state_history({"configurable": {"thread_id": passage.name}})
        equal([it.values["lines"] for it in history], [[passage.text, "Noted."], [passage.text], []])
        equal(self.store.search(("memories",), query=passage.text, limit=1)[0].key, passage.name)


@cache
def connect(library):
    """Runs at the first job, which the processes get in turn, because the libraries fail if two create an index at once."""
    return library()


def run(library, passage):
    if sys.argv[1] == "produce":
        connect(library).add(passage)
    connect(library).check(passage)


# The libraries run side by side, so that the leader can die during a request of any.
with ThreadPoolExecutor() as pool:
    for passage in map(Passage, map(str.strip, sys.stdin)):
        for task in [pool.submit(run, library, passage) for library in (RedisOm, RedisVl, LangChain, LangGraph)]:
            task.result()
        report(passage.name)
