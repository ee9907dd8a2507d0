#!/usr/bin/env python3
"""Says what the slowest thousandth of the commits of workload n or p waited for.

    slowest.py record FILE PROGRAM ARGUMENT...
    slowest.py report FILE

PROGRAM is the built `seawall-peers`; give it one subject and one round. Recording needs Linux, perf
and root. Put FILE on another device than the log, such as /dev/shm. The report knows the system call
numbers of x86-64.
"""

import os
import re
import subprocess
import sys
from collections import Counter, defaultdict
from dataclasses import dataclass, field

# `measure::time_commit` calls getpid before a commit, and getppid after it.
BEGIN = 39
END = 110
CALLS = {
    11: "munmap",
    18: "pwrite",
    74: "sync",
    75: "sync",
    77: "truncate",
    87: "unlink",
    202: "futex",
    263: "unlink",
}
DEVICE_CALLS = {"sync", "truncate", "unlink"}
EVENT = re.compile(r"\s*(.+?)\s+(-?\d+)\s+\[(\d+)\]\s+([\d.]+):\s+\w+:(\w+): (.*)")
SWITCH = re.compile(r"prev_pid=(\d+).*prev_state=(\S+).*next_comm=(.*) next_pid=(\d+)")


@dataclass
class Commit:
    """All times are in microseconds."""

    start: int
    took: int = 0
    # The time that the writer spent in each state.
    states: Counter[str] = field(default_factory=Counter)
    # The time that other threads spent meanwhile in calls that use the device.
    beside: Counter[str] = field(default_factory=Counter)
    # The bytes that all threads wrote meanwhile.
    written: int = 0


class Trace:
    """Follows the writer through the kernel's events."""

    def __init__(self) -> None:
        self.commits: list[Commit] = []
        self.commit: Commit | None = None
        self.now = 0
        self.writer = ""
        self.state = "running"
        self.writer_cpu = 0
        self.on_cpu: dict[int, str] = {}
        self.names: dict[str, str] = {}
        self.calls: dict[str, str] = {}

    def advance(self, now: int) -> None:
        passed = now - self.now
        self.now = now
        if self.commit is None:
            return
        if self.state == "runnable":
            state = f"CPU held by {self.on_cpu.get(self.writer_cpu)}"
        else:
            state = f"{self.state} in {self.calls.get(self.writer, 'user code')}"
        self.commit.took += passed
        self.commit.states[state] += passed
        for thread, call in self.calls.items():
            if thread != self.writer and call in DEVICE_CALLS:
                self.commit.beside[f"{self.names[thread]} {call}"] += passed

    def enter_call(self, thread: str, details: str) -> None:
        number = int(details.split()[1])
        self.calls[thread] = CALLS.get(number, f"call {number}")
        if number == BEGIN and self.names[thread] == "seawall-peers":
            self.writer = thread
            self.commit = Commit(self.now)
        elif number == END and self.commit:
            self.commits.append(self.commit)
            self.commit = None
        elif self.calls[thread] == "pwrite" and self.commit:
            self.commit.written += int(details.split(", ")[2], 16)

    def add(self, line: str) -> None:
        match = EVENT.match(line)
        if not match:
            return
        name, thread, cpu, seconds, event, details = match.groups()
        self.advance(round(float(seconds) * 1e6))
        self.names[thread] = name
        if thread == self.writer:
            self.state = "running"
        if event == "sys_enter":
            self.enter_call(thread, details)
        elif event == "sys_exit":
            self.calls.pop(thread, None)
        elif switch := SWITCH.search(details):
            previous, previous_state, next_name, next_thread = switch.groups()
            self.on_cpu[int(cpu)] = next_name
            if previous == self.writer:
                self.state = "runnable" if previous_state.startswith("R") else "blocked"
                self.writer_cpu = int(cpu)
            elif next_thread == self.writer:
                self.state = "running"
        elif f" pid={self.writer} " in details and self.state == "blocked":
            self.state = "runnable"
            self.writer_cpu = int(details.split("target_cpu=")[1])


def record(file: str, command: list[str]) -> None:
    perf = ["perf", "record", "--quiet", "--all-cpus", "--no-buildid", "--mmap-pages=64M", "--output", file]
    perf += ["--event", "sched:sched_switch,sched:sched_wakeup"]
    for event in ("sys_enter", "sys_exit"):
        perf += ["--event", f"raw_syscalls:{event}", "--filter", 'comm ~ "seawall*"']
    os.execvp("perf", [*perf, "--", *command])


def longest(times: Counter[str], count: int) -> str:
    return ", ".join(f"{name} {micros}" for name, micros in times.most_common(count)) or "nothing"


def report(file: str) -> None:
    script = ["perf", "script", "--input", file, "--fields", "trace:comm,tid,cpu,time,event,trace"]
    trace = Trace()
    for line in subprocess.check_output(script, text=True).splitlines():
        trace.add(line)
    commits = sorted(trace.commits, key=lambda commit: -commit.took)
    if not commits:
        sys.exit("the trace has no commits: record seawall-peers with `--only n` or `--only p`")

    print("commits  mean us  longest device call of another thread")
    by_call = defaultdict(list)
    for commit in commits:
        call = max(commit.beside, key=commit.beside.__getitem__, default="none")
        by_call[call].append(commit.took)
    for call, times in sorted(by_call.items()):
        print(f"{len(times):7} {sum(times) // len(times):8}  {call}")

    print("\nend, ms  took us   KiB  the writer's states, us; other threads' device calls, us")
    for commit in commits[: max(1, len(commits) // 1000)]:
        end = (commit.start + commit.took - trace.commits[0].start) // 1000
        waits = f"{longest(commit.states, 2)}; {longest(commit.beside, 2)}"
        print(f"{end:7} {commit.took:8} {commit.written // 1024:5}  {waits}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["record", path, *program] if program:
            record(path, program)
        case ["report", path]:
            report(path)
        case _:
            sys.exit(__doc__)
