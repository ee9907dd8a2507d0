#!/usr/bin/env python3
"""Measures the simulator's search with mutants that `cargo mutants` picks at random.

All mutants are compiled into one simulator, in a copy of the last commit, and an environment
variable activates them. Each runs alone on a few seeds. The survivors then run in groups, and alone
only on a seed that their group fails. One mutant can hide another of its group, so the share of
killed mutants is a lower bound.
"""

import argparse
import json
import os
import random
import re
import shutil
import signal
import subprocess
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SOURCES = {"seawall": "src/raft/drivers/**", "seawall-replica": "crates/replica/src/**"}
# The hooks and the fuzz targets are test code.
LEFT_OUT = ("crates/replica/src/fuzzing.rs", "crates/replica/src/util/hooks.rs")
SEEDS_ALONE = 3
GROUP_SIZE = 16
# A run that takes longer in real time is spinning.
RUN_SECONDS = 30

SWITCH = """
#[allow(dead_code)]
pub(crate) fn is_mutant(number: usize) -> bool {
    static CHOSEN: std::sync::LazyLock<[bool; 4096]> = std::sync::LazyLock::new(|| {
        let mut chosen = [false; 4096];
        let list = std::env::var("SEAWALL_MUTANTS").unwrap_or_default();
        list.split(',').flat_map(str::parse::<usize>).for_each(|number| chosen[number] = true);
        chosen
    });
    CHOSEN[number]
}
"""


@dataclass(frozen=True)
class Mutant:
    number: int
    name: str
    file: str
    # The offsets of its function's body, with the braces.
    body: range
    mutated_body: str


@dataclass(frozen=True)
class Run:
    seed: int
    mix: str


def offset(text: str, position: dict[str, int]) -> int:
    lines = text.splitlines(keepends=True)
    return sum(map(len, lines[: position["line"] - 1])) + position["column"] - 1


def pick(count: int, seed: int) -> list[Mutant]:
    listed = []
    for package, files in SOURCES.items():
        command = ["cargo", "mutants", "--list", "--json", "--package", package, "--file", files]
        listed += json.loads(subprocess.check_output(command, cwd=ROOT))
    listed = [found for found in listed if found["function"] and not found["file"].startswith(LEFT_OUT)]
    print(f"{len(listed)} possible mutants", flush=True)
    mutants = []
    for number, found in enumerate(random.Random(seed).sample(listed, count)):
        text = (ROOT / found["file"]).read_text()
        function = found["function"]["span"]
        signature = re.compile(r"\bfn \w+[^{]*").search(text, offset(text, function["start"]))
        assert signature, found
        body = range(signature.end(), offset(text, function["end"]))
        start, end = offset(text, found["span"]["start"]), offset(text, found["span"]["end"])
        mutated = text[body.start : start] + found["replacement"] + text[end : body.stop]
        change = "the body" if found["genre"] == "FnValue" else f"`{text[start:end].splitlines()[0].strip()}`"
        place = f"{found['file']}:{found['span']['start']['line']}:{found['span']['start']['column']}"
        name = f"{place} {found['function']['function_name']}: {change} becomes `{found['replacement']}`"
        mutants.append(Mutant(number, name, found["file"], body, mutated))
    return mutants


def plant(text: str, mutants: list[Mutant]) -> tuple[str, dict[Mutant, range]]:
    """Returns a file with a branch for each mutant, and the lines of each branch."""
    by_body: dict[range, list[Mutant]] = defaultdict(list)
    for mutant in mutants:
        by_body[mutant.body].append(mutant)
    planted = ""
    lines = {}
    done = 0
    for body in sorted(by_body, key=lambda body: body.start):
        planted += text[done : body.start] + "{\n"
        for mutant in by_body[body]:
            first = planted.count("\n") + 1
            planted += f"if crate::is_mutant({mutant.number}) {mutant.mutated_body} else\n"
            lines[mutant] = range(first, planted.count("\n") + 1)
        planted += text[body.start : body.stop] + "\n}"
        done = body.stop
    return planted + text[done:], lines


def write_if_changed(path: Path, text: str) -> None:
    if path.read_text() != text:
        path.write_text(text)


def build(copy: Path, target: Path, mutants: list[Mutant]) -> list[Mutant]:
    """Builds the simulator, and returns the mutants that compile."""
    files = {mutant.file for mutant in mutants}
    for library in ("src/lib.rs", "crates/replica/src/lib.rs"):
        write_if_changed(copy / library, (ROOT / library).read_text() + SWITCH)
    while True:
        lines: dict[Mutant, range] = {}
        for file in files:
            text, of_file = plant((ROOT / file).read_text(), [it for it in mutants if it.file == file])
            write_if_changed(copy / file, text)
            lines |= of_file
        command = ["cargo", "build", "--profile", "simulation", "--package", "seawall-simulator"]
        command += ["--target-dir", str(target), "--message-format", "short"]
        environment = os.environ | {"RUSTFLAGS": "--cfg mutation"}
        built = subprocess.run(command, cwd=copy, env=environment, capture_output=True, text=True)
        if built.returncode == 0:
            return mutants
        broken = set()
        for file, line in re.findall(r"^(\S+):(\d+):\d+: error", built.stderr, re.MULTILINE):
            near = [mutant for mutant in mutants if mutant.file == file]
            assert near, built.stderr
            broken.add(min(near, key=lambda it: min(abs(int(line) - own) for own in lines[it])))
        assert broken, built.stderr
        mutants = [mutant for mutant in mutants if mutant not in broken]


class Search:
    def __init__(self, simulator: Path) -> None:
        self.simulator = simulator
        self.killed: set[Mutant] = set()

    def failure(self, run: Run, mutants: list[Mutant]) -> str | None:
        """The violated property, if the run fails."""
        command = [str(self.simulator), "replay", str(run.seed), "--mix", run.mix]
        environment = {"SEAWALL_MUTANTS": ",".join(str(mutant.number) for mutant in mutants)}
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, start_new_session=True) as child:
            try:
                said = child.communicate(timeout=RUN_SECONDS)[0].decode(errors="replace")
            except subprocess.TimeoutExpired:
                os.killpg(child.pid, signal.SIGKILL)
                return "Terminates"
        failed = re.search(r"^failed: (\w+)", said, re.MULTILINE)
        assert failed or child.returncode == 0, said
        return failed[1] if failed else None

    def try_group(self, group: list[Mutant], runs: list[Run]) -> None:
        for position, run in enumerate(runs):
            together = self.failure(run, group) if group else None
            # A seed that fails without any mutant shows nothing about them.
            if not together or self.failure(run, []):
                continue
            for mutant in group:
                if violated := together if len(group) == 1 else self.failure(run, [mutant]):
                    self.killed.add(mutant)
                    print(f"killed by {violated}, {run.mix} seed {run.seed}: {mutant.name}", flush=True)
            left = [mutant for mutant in group if mutant not in self.killed]
            if left == group:
                # Only several of them together fail.
                for half in (group[::2], group[1::2]):
                    self.try_group(half, runs[position + 1 :])
                return
            group = left


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mutants", type=int, default=150, choices=range(1, 4097), metavar="N")
    parser.add_argument("--seeds", type=int, default=250, help="half of them use each mix")
    parser.add_argument("--seed", type=int, default=1, help="decides the mutants and the first seed")
    arguments = parser.parse_args()
    if subprocess.check_output(["git", "status", "--porcelain", "--untracked-files=no"], cwd=ROOT):
        parser.error("commit your changes first")

    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    copy = target / "mutants"
    shutil.rmtree(copy, ignore_errors=True)
    subprocess.run(["git", "checkout-index", "--all", f"--prefix={copy}/"], cwd=ROOT, check=True)
    mutants = build(copy, target, pick(arguments.mutants, arguments.seed))
    search = Search(Path(shutil.move(target / "simulation" / "simulator", copy / "simulator")))
    print(f"{len(mutants)} of {arguments.mutants} compile", flush=True)

    runs = [Run(1000 * arguments.seed + n, ("dense", "broad")[n % 2]) for n in range(arguments.seeds)]
    for mutant in mutants:
        search.try_group([mutant], runs[:SEEDS_ALONE])
    left = [mutant for mutant in mutants if mutant not in search.killed]
    for first in range(0, len(left), GROUP_SIZE):
        search.try_group(left[first : first + GROUP_SIZE], runs[SEEDS_ALONE:])

    for mutant in sorted(set(mutants) - search.killed, key=lambda mutant: mutant.name):
        print(f"survived, number {mutant.number}: {mutant.name}")
    print(f"{len(search.killed)} of {len(mutants)} mutants were killed by {arguments.seeds} seeds")


if __name__ == "__main__":
    main()
