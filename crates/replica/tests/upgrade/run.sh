#!/bin/sh
# Tests a rolling upgrade from an earlier commit: run.sh [COMMIT]. Needs the git history.
set -eu
commit=${1:-895034d}
cd "$(dirname "$0")/../../../.."
# The test that adopts `require_init` reads a part of the status that releases before da96aa3e lack,
# and `init` came with 0cbfb3aa.
set -- upgrade::a_running_cluster
if git merge-base --is-ancestor da96aa3e "$commit"; then set -- "$@" upgrade::a_rolling_upgrade; fi
if git merge-base --is-ancestor 0cbfb3aa "$commit"; then set -- upgrade::; fi
target=${CARGO_TARGET_DIR:-$PWD/target}
old=$target/upgrade-from-$commit
if [ ! -d "$old/source" ]; then
    mkdir -p "$old/source"
    git archive "$commit" | tar -x -C "$old/source"
fi
# A release that has its own version of the program would build that, and ignore a new example.
member=crates/replica/tests/upgrade/member.rs
copy=$old/source/$member
[ -f "$copy" ] || copy=$old/source/crates/replica/examples/member.rs
cmp -s "$member" "$copy" || cp "$member" "$copy"
(cd "$old/source" && CARGO_TARGET_DIR=$old/target cargo build --profile test --package seawall-replica --example member)
cargo build --profile test --package seawall-replica --example member
OLD_MEMBER=$old/target/debug/examples/member NEW_MEMBER=$target/debug/examples/member \
    cargo test --package seawall-replica --test replica -- --ignored "$@"
