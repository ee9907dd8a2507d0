# The long steps of `.ci/run`, which includes this file. `.ci/run --long MINUTES` runs them in this order.
# A check belongs here only if its subject rarely changes, or if it is the long form of a default step.
# shellcheck shell=bash disable=SC2154 # `.ci/run` defines the variables.

# Each mutant must be detected by its tests at their full size. The searches run only their known
# seeds. The property tests draw their cases from `PROPTEST_RNG_SEED` as in every long step.
long+=(mutations)
mutations() {
    SEAWALL_SEEDS=${SEAWALL_SEEDS:-0} cargo run --package seawall-checks --no-default-features --bin mutations
}

# Lints and tests with the features that users select. The step `package-features` only compiles those.
long+=(features)
features() {
    cargo clippy --package seawall-cli --package seawall-openraft --package seawall-openraft-09 --package seawall-replica -- -D warnings
    cargo clippy --package seawall-cli --no-default-features -- -D warnings
    cargo clippy --package seawall-cli --features cloud -- -D warnings
    cargo clippy --package seawall-openraft --package seawall-openraft-09 --lib --all-features -- -D warnings
    RUSTDOCFLAGS="-D warnings" cargo doc --package seawall --no-deps --no-default-features
    cargo run --package hello_log
    cargo test --package seawall-tests --no-default-features --test wal basics::
    # With this feature of openraft 0.9 a term has one leader, and log ids are stored in another form.
    cargo test --package seawall-openraft-09 --features openraft/single-term-leader --tests -- on_fresh_logs one_directory
}

# The tests with raft's other codec.
long+=(prost)
prost() {
    has protoc || { skip prost "protoc is not installed"; return; }
    cargo clippy --package seawall-replica --no-default-features --features seawall/raft-prost --lib -- -D warnings
    cargo test --package seawall-tests --no-default-features --features raft-prost --test raft_log -- \
        storage_contract:: model:: ready_loop:: migration::
    cargo test --package seawall-tests --no-default-features --features raft-prost --test node -- input:: snapshots::
    cargo test --package seawall-tests --no-default-features --features raft-prost --test ways_in
    cargo test --package seawall --no-default-features --features raft-prost --lib
}

# The Raft simulation and the tests of the drivers on the revision of raft's master branch that the guide
# names. `RAFT_MASTER` can name a checkout of it. The step works in a clone, because it changes the lock file.
long+=(raft-master)
raft-master() {
    local raft=${RAFT_MASTER:-$target/raft-master/raft} clone=$target/raft-master/clone revision
    revision=$(sed -n 's/^raft = .*raft-rs", rev = "\(.*\)".*/\1/p' docs/embed/fork.md)
    if ! [ -d "$raft" ]; then
        git clone --quiet https://github.com/tikv/raft-rs "$raft" || { skip raft-master "raft cannot be cloned"; return; }
        git -C "$raft" checkout --quiet "$revision"
    fi
    rm -rf "$clone"
    git clone --quiet --shared . "$clone"
    cd "$clone" || exit
    RUSTFLAGS="--cfg raft_master" cargo test --config "patch.crates-io.raft.path='$raft'" --target-dir "$target/raft-master" \
        --package seawall-tests --test raft_under_faults --test raft_log -- a_ready_loop a_node ready_loop::
    RUSTFLAGS="--cfg raft_master" cargo test --config "patch.crates-io.raft.path='$raft'" --target-dir "$target/raft-master" \
        --package seawall-tests --test ways_in
}

# The storage suite with the oldest version of openraft 0.9 that its store's manifest accepts.
long+=(oldest-openraft)
oldest-openraft() {
    cargo test --manifest-path tests/oldest_openraft/Cargo.toml --locked --target-dir "$target/oldest-openraft"
}

# Users do not have our `Cargo.lock`, and get the newest version of each dependency. This step runs the
# default tests of the last commit with those, in a clone.
long+=(newest-dependencies)
newest-dependencies() {
    local clone=$target/newest/clone
    rm -rf "$clone"
    git clone --quiet --shared . "$clone"
    cd "$clone" || exit
    # Cargo would otherwise leave out the versions that need a newer Rust than our oldest.
    sed -i "s/^rust-version = .*/rust-version = \"$(rustc --version | grep -oE '[0-9]+\.[0-9]+' | head -n 1)\"/" Cargo.toml
    cargo update
    CARGO_TARGET_DIR=$target/newest .ci/run build readme doctests examples tests
}

# Programs that depend on each published package build and run, from packaged files and from a git URL.
long+=(dependents)
dependents() {
    tests/dependents/run.sh
}

# A rolling upgrade of a replicated service from the last release. Needs the git history.
long+=(replica-upgrade)
replica-upgrade() {
    require_last_release
    crates/replica/tests/upgrade/run.sh "$last_release"
}

# The commit path and the segment manager under a model checker.
long+=(model)
model() {
    SEAWALL_SCHEDULES=10000 RUSTFLAGS="--cfg shuttle" cargo test --package seawall --no-default-features --lib --release --target-dir "$target/model" ::model::
}

# The simulator's reach, and new seeds, from a fully optimized build.
long+=(simulator-long)
simulator-long() {
    local mix optimized=(--profile simulation --package seawall-simulator)
    cargo test "${optimized[@]}" -- --ignored reach
    for mix in broad dense; do
        cargo run "${optimized[@]}" -- search --mix "$mix" --first-seed "$SEAWALL_FIRST_SEED" --seeds 1000000 \
            --minutes "${SEAWALL_MINUTES:-10}"
    done
}

# The long forms of the searches and sweeps.
long+=(sweeps)
sweeps() {
    (
        use_shared_build
        SEAWALL_SECONDS=${SEAWALL_SECONDS:-60} SEAWALL_SEEDS=${SEAWALL_SEEDS:-300} \
            SEAWALL_GROUPS=10000 SEAWALL_KILLS=300 SEAWALL_REOPENS=1000 \
            SEAWALL_REPAIR_CRASHES=50 SEAWALL_COMBINATIONS=all SEAWALL_DAMAGE=all \
            cargo nextest run --profile long "${tested[@]}" --tests
    )
    SEAWALL_SECONDS=${SEAWALL_SECONDS:-600} cargo test --release --package seawall-archive --test model
    cargo test --release --package seawall-checks --bin soak
    cargo build --release --package seawall-checks
    local release=$target/release
    "$release/crash_sweep" --states 500000 --seed 1
    "$release/crash_sweep" --states 100000 --seed 1 --raft
    "$release/crash_sweep" --states 30000 --seed 5000 --raft --encrypt
    "$release/crash_sweep" --states 100000 --seed 1 --standby
    "$release/crash_sweep" --states 200000 --seed 61000 --standby --early
    "$release/crash_sweep" --states 100000 --seed 1 --checkpoints --early
    "$release/crash_sweep" --states 50000 --seed 1 --checkpoints --standby
    "$release/crash_sweep" --states 50000 --seed 1 --oversized --checkpoints --early
    "$release/crash_sweep" --states 30000 --seed 1 --oversized --standby
    "$release/raft_faults" --steps 300000 --seed 1
}

# Linearizability under faults with a fresh seed, and a negative control.
long+=(clients)
clients() {
    use_shared_build
    cargo build --examples --features tls
    cargo build --package seawall-openraft --examples
    cargo build --package seawall-torture --bins --tests
    local torture=("$programs/torture" --nodes "durable_kv,kv_cluster,openraft_kv" --round 15) status=0
    "${torture[@]}" --minutes 1 --tls
    "$programs/torture" --nodes durable_kv --standbys --round 15 --minutes 0
    "${torture[@]}" --minutes 0 --seed 1 --fault stale-reads || status=$?
    [ "$status" = 1 ] || { echo "torture ended with status $status, not 1"; exit 1; }
}

# Processes with 300 partitions under load, operated with `seawall cluster`.
long+=(partitions)
partitions() {
    use_shared_build
    build
    # The tests would otherwise build a CLI of their own, after which Cargo repeats the shared build.
    export SEAWALL_CLI=$programs/seawall
    local probe with_disk=()
    probe=$(mktemp -d)
    if mount -t tmpfs tmpfs "$probe" 2>/dev/null && umount "$probe"; then
        with_disk=(--include-ignored)
    else
        skip "a full disk of a partitioned service" "tmpfs cannot be mounted"
    fi
    rmdir "$probe"
    cargo test --package partitions -- "${with_disk[@]}"
}

# The replica's tests that take minutes or gigabytes. They need an idle machine.
long+=(replica-long)
replica-long() {
    cargo test --release --package seawall-replica --lib identity::model -- --ignored
    cargo test --release --package seawall-replica --test replica overload:: -- --ignored --test-threads 1
}

# The CLI's commands for object stores, against a server on loopback.
long+=(cli-cloud)
cli-cloud() {
    use_shared_build
    cargo test --package seawall-cli --features seawall-cli/cloud --test tool archive::
}

# An archive in a real object store.
long+=(seaweedfs)
seaweedfs() {
    use_shared_build
    has weed || from_conda seaweedfs 4
    if has weed; then
        SEAWALL_WEED=$(command -v weed) cargo test --package seawall-archive --features seawall-archive/object-store \
            --test bucket seaweedfs:: -- --ignored
    else
        skip SeaweedFS "the program weed is not installed"
    fi
}

# Instruction counts of the hot paths, compared with the committed ones.
long+=(instructions)
instructions() {
    if has valgrind; then
        benches/instructions.sh
    else
        skip instructions "valgrind is not installed"
    fi
}

# All of a publication but the upload.
long+=(publishing)
publishing() {
    .ci/publish https://example.com/seawall/seawall
}

# The comparison with other logs builds.
long+=(peers)
peers() {
    cargo check --manifest-path benches/peers/Cargo.toml --target-dir "$target/peers"
    RUSTFLAGS="--cfg peers" cargo check --package seawall-replica --bench cluster --target-dir "$target/peers"
}

# All fuzz targets build. They are a workspace of their own, and the default steps build only one.
long+=(fuzz-targets)
fuzz-targets() {
    local check=(cargo check --manifest-path fuzz/Cargo.toml --locked --target-dir "$target/fuzz")
    "${check[@]}" --no-default-features
    "${check[@]}" --no-default-features --features raft
    "${check[@]}"
}

# All code compiles with the oldest Rust that Cargo.toml promises.
long+=(oldest-rust)
oldest-rust() {
    local oldest
    oldest=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
    ! may_install || rustup toolchain install "$oldest" --profile minimal --no-self-update >/dev/null 2>&1 || true
    if rustup toolchain list | grep -q "^$oldest-"; then
        export RUSTUP_TOOLCHAIN=$oldest
    else
        from_conda rust "$oldest"
    fi
    rustc --version | grep -F "rustc $oldest" || { skip "Rust $oldest" "it is not installed"; return; }
    cargo check "${workspace[@]}" "${all_targets[@]}" --keep-going --target-dir "$target/oldest"
}

# Cross-checks that everything compiles for macOS and Windows, and the log, CLI and archive for FreeBSD.
long+=(other-systems)
other-systems() {
    local triple without
    for triple in aarch64-apple-darwin x86_64-pc-windows-gnu; do
        without=()
        # The torture test pauses nodes with signals, which Windows lacks.
        [[ $triple != *windows* ]] || without=(--exclude seawall-torture)
        if has_target "$triple"; then
            # Nothing is linked, so the C code of dependencies is not needed.
            TARGET_CC=true TARGET_AR=true cargo check --workspace "${without[@]}" "${all_targets[@]}" --target "$triple"
        else
            skip "$triple" "its standard library is not installed"
        fi
    done
    if has_target x86_64-unknown-freebsd; then
        TARGET_CC=true TARGET_AR=true \
            cargo check --package seawall --package seawall-cli --package seawall-archive --target x86_64-unknown-freebsd
    else
        skip FreeBSD "its standard library is not installed"
    fi
    # A 32-bit build must fail with one explanatory error, plus the compiler's summary line.
    if has_target i686-unknown-linux-gnu; then
        local said
        said=$(cargo check --package seawall --no-default-features --target i686-unknown-linux-gnu 2>&1) || true
        if [ "$(grep -c '^error' <<<"$said")" != 2 ] || ! grep -q '^error: seawall needs a 64-bit system' <<<"$said"; then
            echo "$said"
            exit 1
        fi
    else
        skip "32 bits" "its standard library is not installed"
    fi
}

# Runs the tests for another target. That can take an hour, so a failure does not end the run.
tests-on() {
    local triple=$1
    shift
    if has_target "$triple"; then
        cargo test --tests --no-fail-fast --config profile.test.package.seawall.opt-level=2 --target "$triple" "$@"
    else
        skip "tests on $triple" "its standard library is not installed"
    fi
}

# Static binaries, as used in containers.
long+=(musl)
musl() {
    tests-on x86_64-unknown-linux-musl
}

# The Windows build under wine.
long+=(windows)
windows() {
    if has wine && has x86_64-w64-mingw32-gcc; then
        export CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER=wine WINEDEBUG=-all
        # Unlike Windows, wine keeps the name of a removed file while it is open.
        tests-on x86_64-pc-windows-gnu -- --skip a_file_that_was_removed_while_it_was_open_is_gone --skip damage_is_named_cut_and_restored
    else
        skip Windows "wine or MinGW is not installed"
    fi
}

# The 64-bit Arm build under qemu, which is ten times slower.
long+=(arm)
arm() {
    if has qemu-aarch64 && has aarch64-linux-gnu-gcc; then
        export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
        # Tests start child processes, which the kernel runs through qemu.
        export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER=qemu-aarch64 QEMU_LD_PREFIX=/usr/aarch64-linux-gnu
        # Qemu does not enforce address-space limits, and is too slow for ten thousand tasks to share a few syncs.
        # It cannot start a program under a small file size limit, because it writes a file of its own.
        tests-on aarch64-unknown-linux-gnu -- --skip failed_mmap_falls_back_to_reads --skip ten_thousand_groups_wait_without_a_thread \
            --skip an_interrupted_key_add_leaves_the_key_file_usable
    else
        skip "64-bit Arm" "qemu or a compiler for it is not installed"
    fi
}
