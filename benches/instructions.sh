#!/bin/sh
# Uses callgrind to count the instructions of one append, read, iterator step, open, and batch of
# 800 entries for 100 groups, and of one command in each of 100 Raft groups of three members, on a
# hand-written loop and on `ReadyLoop`s. The rows `replicas-N` count one command on three hosts of
# `seawall-replica` with N busy groups. The counts hardly depend on machine load. Fails if one
# exceeds its baseline in benches/instructions.txt by more than 10%.
# `benches/instructions.sh --write` updates the baselines. Needs valgrind.
set -eu
cd "$(dirname "$0")/.."
program=${CARGO_TARGET_DIR:-target}/release/instructions
cargo build -p seawall-checks --release --bin instructions 2>/dev/null
[ -x "$program" ] || { echo "$program was not built"; exit 2; }

replicas=$(cargo bench -p seawall-replica --bench instructions --no-run 2>&1 | sed -n 's/^ *Executable .*(\(.*\))$/\1/p')
[ -x "$replicas" ] || { echo "the replica's benchmark was not built"; exit 2; }
dumps=$(mktemp -d)
trap 'rm -rf "$dumps"' EXIT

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

# The instructions of one command, with this many groups and rounds. The second dump has the rounds.
in_replicas() {
    valgrind --quiet --tool=callgrind --callgrind-out-file="$dumps/$1" --dump-before='*counting_boundary' "$replicas" "$1" "$2"
    total=$(sed -n 's/^totals: //p' "$dumps/$1.2")
    echo $((total / $1 / $2))
}

found=$(
    for what in append:1500 read:30000 iterate:5000 open:4 batch:20 hand-loop:10 ready-loop:10; do
        echo "${what%:*} $(each "${what%:*}" "${what#*:}")"
    done
    for size in 1:2000 256:40; do
        instructions=$(in_replicas "${size%:*}" "${size#*:}")
        echo "replicas-${size%:*} $instructions"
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
        printf "%-12s %8d instructions, %.3f of the committed %d\n", $1, $2, ratio, committed[$1]
        if (ratio > 1.1) { slower = slower " " $1 }
    }
    END { if (slower) { print "over 10 % more:" slower; exit 1 } }
' benches/instructions.txt -
