"""Tries the mutants, and prints the score.

A first pass without a mutant records which seeds and tests reach each mutant: they come to a point where it computes
something else. Only these are tried. A failure, a hang or a memory blow-up is a catch; a changed campaign hash is not.
"""

import os
import re
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import build
import rules
import trials

MAX_SEEDS_PER_MUTANT = 36
# A mutant gets the first verdict that applies.
VERDICTS = "violates an invariant", "a seed panics or hangs", "only a test fails", "missed", "not reached"
BY_INVARIANT, BY_CRASH, BY_TEST, MISSED, NOT_REACHED = VERDICTS
VIOLATION = re.compile(r"^[A-Z]+-\d+ ", re.MULTILINE)


def main(arguments):
    if arguments == ["build"]:
        _, programs = build.build([])
        print("\n".join(f"{name} {path}" for name, path in programs.items()))
        return
    selected, programs = build.build(select(arguments))
    seeds = trials.seeds(programs["simulate"])
    modules = {mutant.module for mutant in selected}
    tests = [test for test in trials.unit_tests(programs["kvsim_core"]) if test.module in modules]
    for count, _ in enumerate(in_parallel(trials.Trial.measure, seeds + tests), start=1):
        if count % 100 == 0:
            print(f"{count}/{len(seeds + tests)} seeds and tests pass without a mutant", file=sys.stderr)
    verdicts = {}
    for mutant, (verdict, trial) in in_parallel(lambda mutant: judge(mutant, seeds, tests), selected):
        verdicts[mutant] = verdict
        detail = f": {trial.name}" if trial else ""
        print(f"{len(verdicts)}/{len(selected)} {mutant.name} {verdict}{detail}", file=sys.stderr)
    report(verdicts)


def select(arguments):
    if len(arguments) == 2 and arguments[0] == "draw":
        return rules.draw(arguments[1])
    mutants = [mutant for mutant in rules.find_in(rules.MODULES) if mutant.name.startswith(tuple(arguments))]
    return mutants or sys.exit("no mutant has such a name\nusage: .ci/mutation-score NAME..|draw SEED|build")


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
        main(sys.argv[1:])
    except KeyboardInterrupt:
        print("\nstopped", file=sys.stderr)
        sys.exit(130)
