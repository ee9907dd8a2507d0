#!/bin/sh
# Fuzzes each target for MINUTES, one after the other: ./run.sh MINUTES [TARGET...]
# Needs cargo-fuzz (cargo install cargo-fuzz --locked).
# New inputs go to corpus/, failing ones to artifacts/.
# Exits with 1 if a failure was found, and with 2 if a target could not be fuzzed.
set -u
minutes=${1:?usage: run.sh MINUTES [TARGET...]}
shift
cd "$(dirname "$0")" || exit 2
# AddressSanitizer needs an unstable flag, which this enables on the stable compiler.
export RUSTC_BOOTSTRAP=1
cargo fuzz --version >/dev/null 2>&1 || {
    echo "cargo-fuzz is missing: cargo install cargo-fuzz --locked" >&2
    exit 2
}
# shellcheck disable=SC2046 # Each name is a word.
[ $# -gt 0 ] || set -- $(cargo fuzz list)
[ $# -gt 0 ] || exit 2
# The limit on a single allocation: far more than any input legitimately needs.
malloc_limit_mb=64
# The targets share one build, with the features that any of them requires.
features=--features=
for target in "$@"; do
    features=$features$(sed -n "/^name = \"$target\"/,/^\$/s/^required-features = \[\(.*\)\]/,\1/p" Cargo.toml | tr -d '" ')
done
found=0 failed=0
for target in "$@"; do
    log=$(mktemp)
    # Targets that parse arbitrary bytes run under AddressSanitizer, only because it enforces the
    # allocation limit (that code has no `unsafe`). The others run several times faster without it.
    case $target in
        decode) max_len=4352 sanitizer=address ;;
        open_arbitrary | raft_arbitrary | replica_*) max_len=2048 sanitizer=address ;;
        *) max_len=2048 sanitizer=none ;;
    esac
    echo "$target: built, then fuzzed for $minutes minutes; the output is in $log"
    cargo fuzz run -O -s $sanitizer --target-dir "target/$sanitizer" \
        --no-default-features "$features" "$target" -- \
        -max_total_time=$((minutes * 60)) -max_len=$max_len -timeout=20 -rss_limit_mb=2048 \
        -malloc_limit_mb=$malloc_limit_mb -print_final_stats=1 >"$log" 2>&1
    status=$?
    runs=$(sed -n 's/^stat::number_of_executed_units: *//p' "$log" | tail -1)
    finding=$(sed -n 's/^.*Test unit written to //p' "$log" | tail -1)
    if [ $status -eq 0 ]; then
        echo "$target: ${runs:-?} executions, no finding"
        rm -f "$log"
    elif [ -n "$finding" ]; then
        echo "$target: ${runs:-?} executions, FINDING $finding, see $log"
        found=1
    else
        echo "$target: not fuzzed to the end, see $log"
        failed=1
    fi
done
[ $found = 1 ] && exit 1
exit $((failed * 2))
