#!/usr/bin/env python3
"""Compares the names that a program can reach through the public crates with those in public.txt."""

import argparse
import gc
import json
import os
import subprocess
import sys
from collections import defaultdict
from collections.abc import Container, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

PUBLIC_CRATES = ("coterie", "coterie_client", "coterie_grpc", "coterie_protocol")
FORMAT_VERSION = 61
LIST = Path(__file__).with_name("public.txt")
HEADER = """\
# Written by check.py --record. Each line has the paths of a module, type or trait, and then its members.
# _::Name is a type without a public path, which programs reach through a field or a signature.
# (exhaustive) marks a type that must get neither a private field nor #[non_exhaustive].
"""
# A function or macro may have the same name as a module or field.
SUFFIXES = {"function": "()", "macro": "!"}

Json = dict[str, Any]
# The path of a module, type or trait, and the name of a member.
Entry = tuple[str, str]


def run(*command: str, **variables: str) -> str:
    result = subprocess.run(command, cwd=LIST.parent, env=os.environ | variables, stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode:
        sys.exit(f"{' '.join(command[:2])} failed.")
    return result.stdout


def values_of(key: str, tree: object) -> Iterator[Any]:
    """Yields the values of a key at any depth."""
    if isinstance(tree, dict):
        if tree.get(key):
            yield tree[key]
        tree = list(tree.values())
    if isinstance(tree, list):
        for branch in tree:
            yield from values_of(key, branch)


class Workspace:
    """Runs rustdoc on the output of `cargo check`. `cargo doc` would cover every crate, and discard its HTML pages."""

    def __init__(self) -> None:
        host = run("rustc", "--print=host-tuple").strip()
        self.metadata = json.loads(run("cargo", "metadata", "--format-version=1", f"--filter-platform={host}"))
        output = run("cargo", "check", "--workspace", "--message-format=json-render-diagnostics")
        messages = [json.loads(line) for line in output.splitlines()]
        self.scripts = {it["package_id"]: it for it in messages if it["reason"] == "build-script-executed"}
        libraries = [it for it in messages if "filenames" in it and {"lib", "rlib", "proc-macro"} & set(it["target"]["kind"])]
        self.directories = {Path(it["filenames"][0]).parent for it in libraries}
        # Only the dependencies of macros and build scripts are compiled to an rlib.
        self.builds = {it["package_id"]: it for it in libraries if not it["filenames"][0].endswith(".rlib")}
        self.members = {self.builds[it]["target"]["name"]: it for it in self.metadata["workspace_members"] if it in self.builds}
        self.crates: dict[str, Crate] = {}

    def crate(self, name: str) -> "Crate":
        if name not in self.crates:
            self.crates[name] = Crate(self, self.document(name))
        return self.crates[name]

    def document(self, name: str) -> Json:
        """Returns rustdoc's JSON, which is cached until cargo checks the crate again."""
        library = Path(self.builds[self.members[name]]["filenames"][0])
        cache = library.with_suffix(".json")
        if not cache.exists() or cache.stat().st_mtime < library.stat().st_mtime:
            partial = cache.with_suffix(".partial")
            partial.write_text(self.rustdoc(name))
            partial.replace(cache)
        document: Json = json.loads(cache.read_text())
        if (version := document["format_version"]) != FORMAT_VERSION:
            sys.exit(f"rustdoc writes JSON format {version}, not {FORMAT_VERSION}. Use Cargo.toml's rust-version, or update {__file__}.")
        return document

    def rustdoc(self, name: str) -> str:
        package = self.members[name]
        build, script = self.builds[package], self.scripts.get(package, {})
        dependencies = next(it["deps"] for it in self.metadata["resolve"]["nodes"] if it["id"] == package)
        return run(
            "rustdoc",
            build["target"]["src_path"],
            f"--crate-name={name}",
            f"--edition={build['target']['edition']}",
            *(f"-Ldependency={it}" for it in self.directories),
            *(f"--extern={it['name']}={self.builds[it['pkg']]['filenames'][0]}" for it in dependencies if it["pkg"] in self.builds),
            *(f'--cfg=feature="{it}"' for it in build["features"]),
            *("-Zunstable-options", "--output-format=json", "--output=-", "--cap-lints=allow"),
            *("--document-hidden-items", "--document-private-items"),
            RUSTC_BOOTSTRAP="1",
            CARGO_PKG_VERSION=next(it["version"] for it in self.metadata["packages"] if it["id"] == package),
            OUT_DIR=script.get("out_dir", ""),
        )


class Crate:
    def __init__(self, workspace: Workspace, document: Json) -> None:
        self.workspace = workspace
        self.paths = {int(key): (it["kind"], *it["path"]) for key, it in document["paths"].items()}
        self.items = {it["id"]: Item(self, it, *next(iter(it["inner"].items()))) for it in document["index"].values() if not it["crate_id"]}
        self.by_path = {path: self.items[key] for key, path in self.paths.items() if key in self.items}
        self.root = self.items[document["root"]]

    def resolve(self, key: int) -> "Item | None":
        """Finds an item in the crate that defines it, unless that is outside the workspace."""
        if key in self.items:
            return self.items[key]
        # A type that a macro declares inside a block has no path.
        path = self.paths.get(key)
        return self.workspace.crate(path[1]).by_path[path] if path and path[1] in self.workspace.members else None


@dataclass(eq=False)
class Item:
    crate: Crate
    json: Json
    kind: str
    inner: Json

    def is_hidden(self) -> bool:
        return any(it.startswith("#[doc(") and "hidden" in it for it in values_of("other", self.json["attrs"]))

    def is_exhaustive(self) -> bool:
        """Returns whether a match or a literal can name all its variants or fields, so that even a hidden new one breaks it."""
        shape = self.inner.get("kind")
        fields = [self.crate.items[key] for keys in (*values_of("fields", shape), *values_of("tuple", shape)) for key in keys]
        return "non_exhaustive" not in self.json["attrs"] and all(it.json["visibility"] in ("public", "default") for it in fields)

    def has_default(self) -> bool:
        """Returns whether implementations of a trait can leave out this item of it."""
        return bool(self.inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[self.kind]])

    def parts(self) -> Iterator["Item"]:
        """Yields the public items, variants, fields and impl blocks that are declared for this item."""
        shape = self.inner.get("kind")
        lists = [self.inner.get(key, []) for key in ("items", "variants", "fields", "impls")]
        for keys in (*lists, *values_of("fields", shape), *values_of("tuple", shape)):
            yield from (part for key in keys if (part := self.crate.items[key]).json["visibility"] in ("public", "default"))

    def members(self) -> dict[str, tuple["Item", bool]]:
        """Returns the members by name, each with whether it is hidden."""
        if self.kind == "type_alias" and (path := self.inner["type"].get("resolved_path")):
            return aliased.members() if (aliased := self.crate.resolve(path["id"])) else {}
        named: dict[str, tuple[Item, bool]] = {}
        globbed: dict[str, tuple[Item, bool]] = {}
        for part in self.parts() if self.kind != "macro" else ():
            if part.kind == "use":
                target = self.crate.resolve(part.inner["id"]) or part
                if part.inner["is_glob"]:
                    globbed |= target.members()
                else:
                    # The internal crates hide all their modules, which must not excuse re-exporting one.
                    is_hidden = part.is_hidden() or (target.is_hidden() and target.kind != "module")
                    named[part.inner["name"] + SUFFIXES.get(target.kind, "")] = target, is_hidden
            elif part.kind != "impl":
                named[part.json["name"] + SUFFIXES.get(part.kind, "")] = part, part.is_hidden()
            elif not part.inner["trait"]:
                named |= {name: (it, is_hidden or part.is_hidden()) for name, (it, is_hidden) in part.members().items()}
        return globbed | named

    def mentions(self) -> Iterator["Item"]:
        """Yields the types and traits in the signature, and in associated types such as `Deref::Target`."""
        blocks = [self.crate.items[key] for keys in values_of("impls", self.inner) for key in keys]
        associated = [it.inner for block in blocks if not block.inner["blanket_impl"] for it in block.parts() if it.kind == "assoc_type"]
        for key in ("resolved_path", "trait"):
            yield from filter(None, (self.crate.resolve(path["id"]) for path in values_of(key, [self.inner, associated])))


@dataclass
class Surface:
    """Collects the reachable entries. Hidden items count only if they are recorded, because a release offered them."""

    recorded: Container[Entry]
    entries: set[Entry] = field(default_factory=set)
    visited: set[Item] = field(default_factory=set)
    mentioned: set[Item] = field(default_factory=set)

    def visit(self, path: str, item: Item, is_internal: bool = False) -> None:
        self.visited.add(item)
        self.mentioned.update(item.mentions())
        for name, (member, is_hidden) in item.members().items():
            is_matched = member.kind in ("variant", "struct_field") and not path.startswith("_::") and item.is_exhaustive()
            if is_matched:
                self.entries.add((path, "(exhaustive)"))
            is_required = item.kind == "trait" and not path.startswith("_::") and not member.has_default()
            if is_matched or is_required or not (is_hidden or is_internal) or (path, name) in self.recorded:
                self.entries.add((path, name))
                self.visit(f"{path}::{name}", member)

    def collect(self, workspace: Workspace) -> set[Entry]:
        for name in PUBLIC_CRATES:
            self.visit(name, workspace.crate(name).root)
        while unnamed := self.mentioned - self.visited:
            for item in unnamed:
                self.visit(f"_::{item.json['name']}", item, item.is_hidden())
        return self.entries


def read() -> set[Entry]:
    lines = (line.split(": ") for line in LIST.read_text().splitlines() if not line.startswith("#"))
    return {(path, name) for paths, names in lines for path in paths.split() for name in names.split()}


def write(entries: set[Entry]) -> None:
    members, aliases = defaultdict(list), defaultdict(list)
    for path, name in sorted(entries):
        members[path].append(name)
    for path, names in members.items():
        aliases[path.rpartition("::")[2], " ".join(names)].append(path)
    LIST.write_text(HEADER + "".join(f"{' '.join(paths)}: {names}\n" for (_, names), paths in aliases.items()))


def report(entries: set[Entry], advice: str) -> None:
    if entries:
        print(advice, *(f"    {path}::{name}" for path, name in sorted(entries)), sep="\n", file=sys.stderr)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", action="store_true", help="add new items to the list; nothing is ever removed")
    arguments = parser.parse_args()
    # The documents are millions of objects that all stay in use.
    gc.disable()
    recorded = read()
    current = Surface(recorded).collect(Workspace())
    if arguments.record:
        recorded |= current
        write(recorded)
    gone = recorded - current
    report(
        {it for it in gone if not it[0].startswith("_::")},
        "These public items are gone, which breaks programs that use them. Restore them; former paths go in src/compat:",
    )
    report(
        {it for it in gone if it[0].startswith("_::")},
        f"These members are gone. Restore them, or, if their type was only renamed or exported, correct its path in {LIST.name}:",
    )
    report(
        current - recorded,
        "These items are newly public. Make them private, or #[doc(hidden)] if another crate needs them.\n"
        "A new variant or field of an exhaustive type, or a required item of a trait, breaks released programs even if it is hidden.\n"
        "To support them in all future releases, run tests/surface/check.py --record:",
    )
    return int(current != recorded)


if __name__ == "__main__":
    sys.exit(main())
