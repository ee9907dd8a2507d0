#!/bin/sh
# Tests a rolling upgrade from a release: run.sh COMMIT. Needs the git history.
set -eu
commit=$1
cd "$(dirname "$0")/../../../.."
target=${CARGO_TARGET_DIR:-$PWD/target}
old=$target/upgrade-from-$commit
if [ ! -d "$old/source" ]; then
    mkdir -p "$old/source"
    git archive "$commit" | tar -x -C "$old/source"
fi
member=crates/replica/tests/upgrade/member.rs
cmp -s "$member" "$old/source/$member" || cp "$member" "$old/source/$member"
(cd "$old/source" && CARGO_TARGET_DIR=$old/target cargo build --profile test --package seawall-replica --example member)
cargo build --profile test --package seawall-replica --example member
OLD_MEMBER=$old/target/debug/examples/member NEW_MEMBER=$target/debug/examples/member \
    cargo test --package seawall-replica --test replica -- --include-ignored --nocapture upgrade::
