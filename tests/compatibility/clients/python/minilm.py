"""Embeds sentences with all-MiniLM-L6-v2 in ONNX Runtime. As a program, it downloads the model into this environment."""

import sys
from functools import cache
from pathlib import Path

import numpy as np
import onnxruntime
from tokenizers import Tokenizer

DIMENSIONS = 384
FOLDER = Path(sys.prefix) / "minilm"
WEIGHTS, VOCABULARY = "onnx/model.onnx", "tokenizer.json"


@cache
def load():
    tokenizer = Tokenizer.from_file(str(FOLDER / VOCABULARY))
    tokenizer.padding = None
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1  # Idle threads would spin.
    onnxruntime.disable_telemetry_events()
    return tokenizer.compile(), onnxruntime.InferenceSession(FOLDER / WEIGHTS, options, ["CPUExecutionProvider"])


@cache
def embed(text):
    tokenizer, model = load()
    ids = np.array([tokenizer.encode(text).ids], dtype=np.int64)
    inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
    mean = model.run(None, inputs)[0][0].mean(axis=0)
    return (mean / np.linalg.norm(mean)).tolist()


if __name__ == "__main__":
    from huggingface_hub import hf_hub_download

    for name in WEIGHTS, VOCABULARY:
        hf_hub_download("Xenova/all-MiniLM-L6-v2", name, local_dir=FOLDER)
