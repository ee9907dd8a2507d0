# The few commands. `just` lists them.

_list:
    @just --list --unsorted

# Run the tests, or one program of them, or one file of that: `just test wal crash_states::`
test program="" file="":
    cargo test {{ if program == "" { "" } else { "--test " + program } }} {{ file }}

# What a change must pass before it is looked at
check:
    .ci/run format lints documentation

# Everything, or the steps that are named; `just ci --list` names them
ci *steps:
    .ci/run {{ steps }}

# Crash the log in many states, with a seed that nobody used
sweep states="1000000" seed=`date +%s`:
    cargo run --release -p seawall-checks --bin crash_sweep -- --states {{ states }} --seed {{ seed }}
    cargo run --release -p seawall-checks --bin crash_sweep -- --states {{ states }} --seed {{ seed }} --raft

# Fuzz each target for so many minutes; needs cargo-fuzz
fuzz minutes="10" *targets:
    fuzz/run.sh {{ minutes }} {{ targets }}

# Write the lists of what others see: the API and the schema of the tool's JSON
lists:
    SEAWALL_API=write cargo test -p seawall-project public_api::
    SEAWALL_SCHEMA=write cargo test --package seawall-cli --test tool json::

# Refresh the files that published packages keep as copies
copies:
    .ci/copy
