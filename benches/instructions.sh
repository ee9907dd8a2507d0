#!/bin/sh
# Uses callgrind to count the instructions of one append, read, iterator step, open, and batch of
# 800 entries for 100 groups, and of one command in each of 100 Raft groups of three members, on a
# hand-written loop and on `ReadyLoop`s. The counts do not depend on machine load. Fails if one
# exceeds its baseline in benches/instructions.txt by more than 10%.
# `benches/instructions.sh --write` updates the baselines. Needs valgrind.
set -eu
cd "$(dirname "$0")/.."
program=${CARGO_TARGET_DIR:-target}/release/instructions
cargo build -p seawall-checks --release --bin instructions 2>/dev/null
[ -x "$program" ] || { echo "$program was not built"; exit 2; }

# The instructions that all threads execute in N repetitions.
count() {
    valgrind --tool=callgrind --callgrind-out-file=/dev/null "$program" "$1" "$2" 2>&1 |
        sed -n 's/^==[0-9]*== Collected : \([0-9]*\).*/\1/p'
}

# The median of three differences, each over enough repetitions to drown out background work.
each() {
    for _ in 1 2 3; do
        few=$(count "$1" "$2")
        many=$(count "$1" $(($2 * 2)))
        echo $(((many - few) / $2))
    done | sort -n | sed -n 2p
}

found=$(
    for what in append:1500 read:30000 iterate:5000 open:4 batch:20 hand-loop:10 ready-loop:10; do
        echo "${what%:*} $(each "${what%:*}" "${what#*:}")"
    done
)
if [ "${1:-}" = --write ]; then
    echo "$found" >benches/instructions.txt
    cat benches/instructions.txt
    exit
fi
echo "$found" | awk '
    NR == FNR { committed[$1] = $2; next }
    {
        ratio = $2 / committed[$1]
        printf "%-10s %8d instructions, %.3f of the committed %d\n", $1, $2, ratio, committed[$1]
        if (ratio > 1.1) { slower = slower " " $1 }
    }
    END { if (slower) { print "over 10 % more:" slower; exit 1 } }
' benches/instructions.txt -
