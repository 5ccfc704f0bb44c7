"""Builds a copy of the working tree that has mutants in it, and the planted bugs: .ci/test-planted-bugs uses it too."""

import hashlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import planted
import rules

FOLDER = Path("target/mutants").resolve()
COPY = FOLDER / "copy"
# Lists the mutants that do not compile. Trying them again would touch the copy, and cost a build in every run.
DROPPED = FOLDER / "dropped"
SOURCES = ["Cargo.*", "README.md", "benches/**/*", "examples/**/*", "src/**/*", "tests/**/*"]
# The tests of `protocol::ring_change` need replicas, and those of the library's calls need only its public items. So they
# lie in tests/. In the copy they are unit tests.
LIBRARY_END = """
mod mutant;
#[cfg(test)]
extern crate self as kvsim;
#[cfg(test)]
extern crate self as kvsim_core;
#[cfg(test)]
#[path = "../../tests/integration/cluster/ring_change.rs"]
mod ring_change;
#[cfg(test)]
#[path = "../../tests/integration/embedded"]
mod library {
    mod api;
    mod directory;
    mod iteration;
    mod updates;
}
"""


def build(mutants):
    """Returns the mutants that compile, and the programs by name: simulate, kvsim_core (unit tests), planted."""
    planted.check()
    dropped = DROPPED.read_text().splitlines() if DROPPED.exists() else []
    while True:
        mutants = [mutant for mutant in mutants if fingerprint(mutant) not in dropped]
        write_copy(mutants)
        programs, errors = compile_copy(mutants)
        if not errors:
            DROPPED.write_text("\n".join(dropped))
            return mutants, programs
        for mutant in {mutant for error in errors for mutant in blame(error, mutants)}:
            print(f"does not compile: {mutant}", file=sys.stderr)
            dropped.append(fingerprint(mutant))


def fingerprint(mutant):
    return f"{mutant.name} {hashlib.sha256(mutant.function.text + mutant.template.encode()).hexdigest()}"


def write_copy(mutants):
    """Writes only the files that changed, because cargo goes by their times."""
    paths = [path for pattern in SOURCES for path in Path().glob(pattern) if path.is_file()]
    files = {COPY / path: content_in_copy(path, mutants) for path in paths}
    names = f"const NAMES: &[&str] = &{json.dumps([mutant.name for mutant in mutants])};\n"
    files[COPY / "src/core/mutant.rs"] = Path(__file__).with_name("switch.rs").read_bytes() + names.encode()
    files[COPY / "src/core/planted.rs"] = Path("tests/campaign/planted/bugs.rs").read_bytes()
    for path in COPY.rglob("*"):
        if path.is_file() and path not in files:
            path.unlink()
    for path, content in files.items():
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)


def content_in_copy(path, mutants):
    if indices := {mutant: index for index, mutant in enumerate(mutants) if mutant.path == path}:
        return rules.mutate(indices).encode()
    content = planted.source(path)
    if path == Path("src/core/lib.rs"):
        # Before all other modules, because they use its macro.
        content = content.replace(b"\npub mod ", b"\n#[macro_use]\npub mod planted;\npub mod ", 1)
        if mutants:
            content += LIBRARY_END.encode()
    if path == Path("tests/campaign/shrink.rs"):
        # Shrinking plays a failing seed hundreds of times.
        content, count = re.subn(rb"\bfn shrink\(\s*plan\b[^{]*\{", rb"\g<0> return Story::of(plan);", content)
        assert count == 1, f"{path} has no `fn shrink(plan, ..)`"
    return content


def compile_copy(mutants):
    """Returns programs and errors. Errors come before code generation, so a failed build costs as little as a check."""
    # Mutants are tried with `cargo simulate`. The planted bugs have their own program, which builds much sooner.
    target = "--example simulate" if mutants else "--test planted"
    campaigns, errors = run_cargo(f"build {target}")
    if errors:
        return campaigns, errors
    tests, errors = run_cargo("test --no-run --package kvsim-core --lib")
    return campaigns | tests, errors


def run_cargo(arguments):
    command = f"cargo {arguments} --locked --message-format json".split()
    settings = {"RUSTFLAGS": "--cfg kvsim_bugs --cap-lints allow", "CARGO_TARGET_DIR": str(FOLDER / "build")}
    cargo = subprocess.run(command, cwd=COPY, env=os.environ | settings, stdout=subprocess.PIPE)
    messages = [json.loads(line) for line in cargo.stdout.splitlines()]
    programs = {one["target"]["name"]: one["executable"] for one in messages if one.get("executable")}
    errors = [one["message"] for one in messages if one.get("message", {}).get("level") == "error"]
    if cargo.returncode and not errors:
        sys.exit("cargo failed")
    return programs, errors


def blame(error, mutants):
    """Returns the mutants on the lines of an error, or else those in its function."""
    places = [(Path(span["file_name"]), span["line_start"]) for span in error["spans"]]

    def has_error(mutant, node):
        return any(path == mutant.path and line in rules.lines(node) for path, line in places)

    on_lines = [mutant for mutant in mutants if has_error(mutant, mutant.node)]
    in_function = [mutant for mutant in mutants if has_error(mutant, mutant.function)]
    return on_lines or in_function or sys.exit(f"{error['rendered']}No mutant causes this error.")
