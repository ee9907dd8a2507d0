# The steps of `.ci/run` that do what a newcomer does: each runs a command as the README or the manual
# prints it, with the features that users get. They build without optimization, to save time.
# shellcheck shell=bash disable=SC2154 # `.ci/run` defines the variables.

use_unoptimized_builds() {
    export CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_BENCH_OPT_LEVEL=0
    export CARGO_PROFILE_{DEV,RELEASE,BENCH}_DEBUG=0
    export CARGO_TARGET_DIR=$target/variants
}

# readme_block LANGUAGE N: the README's Nth block of code in that language.
readme_block() {
    awk -v start="^\`\`\`$1" -v wanted="$2" '/^```$/ { inside = 0 } inside { print } $0 ~ start { inside = ++seen == wanted }' README.md
}

# new_project DIR DEPENDENCIES PROGRAM: a project beside the checkout, from these blocks of the README.
new_project() {
    cargo new --quiet --vcs none "$1"
    readme_block toml "$2" >>"$1/Cargo.toml"
    readme_block rust "$3" >"$1/src/main.rs"
}

# prints TEXT COMMAND...: requires that the command succeeds, and prints exactly this text.
prints() {
    local expected=$1 said
    shift
    said=$("$@")
    [ "$said" = "$expected" ] || refuse "\`$*\` has printed \"$said\", and not \"$expected\""
}

# The README's programs in projects outside the workspace, and the installed CLI on their logs.
variants+=(readme-programs)
readme-programs() {
    use_unoptimized_builds
    local place=$results/newcomer
    mkdir "$place"
    ln -s "$PWD" "$place/seawall"
    CARGO_INSTALL_ROOT=$place run_from crates/cli/README.md 'cargo install'
    [ -z "$(readme_block rust 3)" ] || refuse "README.md has a program that this step does not run"
    new_project "$place/plain" 2 1
    new_project "$place/with-raft" 1 2

    cd "$place/plain" || exit
    prints '' cargo run
    prints '[116, 119, 111]' cargo run --quiet
    cd "$place/with-raft" || exit
    prints x cargo run -- --init
    prints xx cargo run --quiet

    cd "$place" || exit
    local log
    for log in plain/my.log with-raft/raft.log; do
        bin/seawall verify "$log"
        bin/seawall dump "$log"
    done
    touch with-raft/raft.log/lost-data
    bin/seawall recover with-raft/raft.log --all-groups --restored --yes
    cd with-raft || exit
    prints xxx cargo run --quiet
}

variants+=(package-features)
package-features() {
    use_unoptimized_builds
    .ci/package-features
}

# Each criterion benchmark runs once, and one is measured.
analyses+=(readme-benchmarks)
readme-benchmarks() {
    use_unoptimized_builds
    run_from README.md 'cargo bench' -- --test
    run_from README.md 'cargo bench' append/256 -- --quick
}

analyses+=(readme-fuzzing)
readme-fuzzing() {
    use_unoptimized_builds
    if may_install && ! has cargo-fuzz; then
        CARGO_INSTALL_ROOT=$target/tools/cargo run_from README.md 'cargo install cargo-fuzz'
    fi
    has cargo-fuzz || { skip fuzzing "cargo-fuzz is not installed"; return; }
    run_from README.md 'cargo fuzz' -- -seed="$SEAWALL_FIRST_SEED" -runs=200
}
