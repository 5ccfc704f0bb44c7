"""Tries the mutants, prints the score, and compares it with tests/mutants.txt.

A first pass without a mutant records which seeds and tests reach each mutant: they come to a point where it computes
something else. Only these are tried. A failure, a hang or a memory blow-up is a catch; a changed campaign hash is not.
"""

import os
import re
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import build
import rules
import trials

LIST = Path("tests/mutants.txt")
REASONS = ("equivalent: ", "speed only: ")
SAMPLE_PER_MODULE = 6
MAX_SEEDS_PER_MUTANT = 36
# A mutant gets the first verdict that applies.
VERDICTS = "violates an invariant", "a seed panics or hangs", "only a test fails", "missed", "not reached"
BY_INVARIANT, BY_CRASH, BY_TEST, MISSED, NOT_REACHED = VERDICTS
VIOLATION = re.compile(r"^[A-Z]+-\d+ ", re.MULTILINE)


def main(arguments):
    is_drawn = len(arguments) == 2 and arguments[0] == "draw"
    mutants, programs = build.build(rules.draw(arguments[1]) if is_drawn else rules.choose())
    if arguments == ["build"]:
        print("\n".join(f"{kind} {path}" for kind, path in programs.items()))
        return None
    selected = mutants if is_drawn else select(mutants, arguments)
    seeds = trials.seeds(programs["example"])
    modules = {mutant.module for mutant in selected}
    tests = [test for test in trials.unit_tests(programs["lib"]) if test.module in modules]
    for count, _ in enumerate(in_parallel(trials.Trial.measure, seeds + tests), start=1):
        if count % 100 == 0:
            print(f"{count}/{len(seeds + tests)} seeds and tests pass without a mutant", file=sys.stderr)
    verdicts = {}
    for mutant, (verdict, trial) in in_parallel(lambda mutant: judge(mutant, seeds, tests), selected):
        verdicts[mutant] = verdict
        detail = f": {trial.name}" if trial else ""
        print(f"{len(verdicts)}/{len(selected)} {mutant.name} {verdict}{detail}", file=sys.stderr)
    report(verdicts)
    if is_drawn:
        return None
    return "\n".join(f"{LIST}: {problem}" for problem in check_list(mutants, verdicts, tests)) or None


def select(mutants, names):
    if names == ["sample"]:
        ranked = sorted(mutants, key=lambda mutant: mutant.rank)
        groups = [[mutant for mutant in ranked if mutant.module == module] for module in rules.SHARES]
        return [mutant for group in groups for mutant in group[:SAMPLE_PER_MODULE]]
    for name in names:
        if not any(mutant.name.startswith(name) for mutant in mutants):
            sys.exit(f"no mutant is called {name}\nusage: .ci/mutation-score [sample|build|draw SEED|NAME..]")
    return [mutant for mutant in mutants if not names or mutant.name.startswith(tuple(names))]


def judge(mutant, seeds, tests):
    """Returns the verdict, and the trial that caught the mutant."""
    seeds = [seed for seed in seeds if mutant.name in seed.reached][:MAX_SEEDS_PER_MUTANT]
    tests = [test for test in tests if mutant.name in test.reached and test.module == mutant.module]
    for verdict, candidates in (BY_CRASH, seeds), (BY_TEST, tests):
        for trial in sorted(candidates, key=lambda trial: trial.cpu_seconds):
            if (output := trial.failure(mutant)) is not None:
                return BY_INVARIANT if verdict == BY_CRASH and VIOLATION.search(output) else verdict, trial
    return MISSED if seeds or tests else NOT_REACHED, None


def report(verdicts):
    for wanted in BY_TEST, MISSED, NOT_REACHED:
        if found := [mutant for mutant, verdict in verdicts.items() if verdict == wanted]:
            print(f"\n{wanted}:", *found, sep="\n  ")
    print(f"\n| module | mutants | {' | '.join(VERDICTS)} |\n|---|---:|{'---:|' * len(VERDICTS)}")
    for module in *sorted({mutant.module for mutant in verdicts}), "all":
        count = Counter(verdict for mutant, verdict in verdicts.items() if module in (mutant.module, "all"))
        print(f"| {module} | {count.total()} | {' | '.join(str(count[it]) for it in VERDICTS)} |", flush=True)


def check_list(mutants, verdicts, tests):
    """Yields the problems of tests/mutants.txt."""
    lines = dict(line.split(maxsplit=1) for line in LIST.read_text().splitlines() if line and not line.startswith("#"))
    for name in sorted(lines.keys() - {mutant.name for mutant in mutants}):
        yield f"{name} no longer exists: remove its line"
    reasons = sum(line.startswith(REASONS) for line in lines.values())
    if reasons * 5 > len(lines):
        yield f"{reasons} of {len(lines)} lines are reasons, a fifth at most: write tests, or remove redundant code"
    for mutant, verdict in verdicts.items():
        line = lines.get(mutant.name)
        if line is None:
            if verdict == MISSED:
                yield f"{mutant.name} was missed and has no line: write a test that catches it"
        elif not line.startswith(REASONS) and all(test.failure(mutant) is None for test in tests if test.name == line):
            yield f"{line} does not catch {mutant.name}"


def in_parallel(function, items):
    """Yields each item with its result, in order. Uses the cores that `taskset` allows."""
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        try:
            yield from zip(items, pool.map(function, items))
        except BaseException:
            trials.stopping.set()
            raise


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        print("\nstopped", file=sys.stderr)
        sys.exit(130)
