"""Runs one seed or one unit test in a process of its own, with or without a mutant."""

import os
import subprocess
import tempfile
import threading
from dataclasses import dataclass, field
from pathlib import Path

from build import COPY, FOLDER

PROFILES = ["default", "network", "disk", "membership", "skew", "beyond-budget", "updates"]
# The modules that build.py adds to the copy.
MODULE_OF_TESTS = {"ring_change": "protocol", "library": "embedded"}
SEEDS_PER_PROFILE = 50
OPS_PER_SEED = 1000
# The exit code of a campaign whose histories are unchecked.
UNDECIDED = 3
MAX_MEMORY_BYTES = 3 << 30
# Only a deadlock should meet this limit. CPU time limits loops, because it does not depend on the machine's load.
MAX_WALL_SECONDS_PER_CPU_SECOND = 20
SETTINGS = {
    "INSTA_UPDATE": "no",
    "INSTA_WORKSPACE_ROOT": str(COPY),
    "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1",
    "PROPTEST_MAX_SHRINK_ITERS": "0",
    "PROPTEST_RNG_SEED": "1",
    "RUST_BACKTRACE": "0",
}

stopping = threading.Event()


@dataclass
class Trial:
    name: str
    command: list
    module: str | None = None  # A seed belongs to no module.
    cpu_seconds: float = 0
    reached: set = field(default_factory=set)

    def measure(self):
        """Runs without a mutant, and records the time and the mutants that would have made a difference."""
        with tempfile.NamedTemporaryFile(dir=FOLDER) as file:
            passed, self.cpu_seconds, output = run(self.command, {"KVSIM_REACHED": file.name}, 300)
            self.reached = set(Path(file.name).read_text().split())
        if not passed:
            raise SystemExit(f"{output}\n{self.name} fails without a mutant")

    def failure(self, mutant):
        """Returns the output if it fails with the mutant, else None."""
        passed, _, output = run(self.command, {"KVSIM_MUTANT": mutant.name}, round(3 + 5 * self.cpu_seconds))
        return None if passed else output


def seeds(program):
    command = [program, "--threads=1", f"--ops={OPS_PER_SEED}"]
    return [
        Trial(f"seed {seed} of {profile}", [*command, f"--profile={profile}", f"--seeds={seed}..{seed + 1}"])
        for seed, profile in enumerate(PROFILES * SEEDS_PER_PROFILE, start=1)
    ]


def unit_tests(program):
    listing = subprocess.check_output([program, "--list", "--format=terse", "--skip=::long::"], text=True)
    names = [line.removesuffix(": test") for line in listing.splitlines()]
    modules = [name.split("::")[0] for name in names]
    modules = [MODULE_OF_TESTS.get(module, module) for module in modules]
    return [Trial(name, [program, "--exact", name, "--include-ignored"], module) for name, module in zip(names, modules)]


def run(command, variables, max_cpu_seconds):
    """Returns whether the command passed, its CPU time and its output."""
    if stopping.is_set():
        raise KeyboardInterrupt
    timeout = ["timeout", "--foreground", "--signal=KILL", str(max_cpu_seconds * MAX_WALL_SECONDS_PER_CPU_SECOND)]
    limits = ["prlimit", "--core=0", f"--cpu={max_cpu_seconds}", f"--data={MAX_MEMORY_BYTES}"]
    # A killed test leaves its files behind.
    with tempfile.TemporaryDirectory(dir=FOLDER) as scratch:
        environment = os.environ | SETTINGS | variables | {"TMPDIR": scratch}
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(timeout + limits + command, cwd=COPY / "src/core", env=environment, **pipes) as child:
            output = child.stdout.read().decode(errors="replace")
            _, status, usage = os.wait4(child.pid, 0)
    # An undecided seed has caught no mutant.
    return os.waitstatus_to_exitcode(status) in (0, UNDECIDED), usage.ru_utime + usage.ru_stime, output
