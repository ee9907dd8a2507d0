#!/usr/bin/env bash
# Runs today's simulator on the product of an earlier commit, to show that it finds that commit's faults:
#
#   tests/simulator/on_release.sh 641c9905 search --seeds 500 --max-failures 500
set -euo pipefail
commit=${1:?usage: on_release.sh COMMIT ARGUMENTS}
shift
cd "$(dirname "$0")/../.."
place=${CARGO_TARGET_DIR:-$PWD/target}/simulator-on-$commit
if [ ! -d "$place" ]; then
    mkdir -p "$place"
    git archive "$commit" | tar -x -C "$place"
    sed -i 's|^    "tests/support",|    "tests/simulator",\n&|' "$place/Cargo.toml"
    sed -n '/^\[profile.simulation\]/,/^$/p' Cargo.toml >>"$place/Cargo.toml"
fi
rm -rf "$place/tests/simulator"
cp -a tests/simulator "$place/tests/"
sed -i 's|"encryption", ||' "$place/tests/simulator/Cargo.toml"
cd "$place"
exec cargo run --quiet --profile simulation --target-dir target --package seawall-simulator --features earlier-release -- "$@"
