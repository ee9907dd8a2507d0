#!/usr/bin/env bash
# Builds and runs a program that depends on each published library, and installs and runs the CLI:
# from the files of `cargo package`, and from a git URL. Both come from a clone of HEAD that has no
# symbolic links, as on Windows. Like users, the programs get the newest version of each dependency.
set -euo pipefail
programs=$(cd "$(dirname "$0")" && pwd)
cd "$programs/../.."
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}/dependents")
export CARGO_TARGET_DIR CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0
libraries=(seawall seawall-archive seawall-replica seawall-openraft seawall-openraft-09)
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
place=$(mktemp -d)
trap 'rm -rf "$place"' EXIT

# Cargo makes its own checkout of a git dependency, so the clone's files are committed as they are.
git clone --quiet --config core.symlinks=false . "$place/clone"
cd "$place/clone"
rm -rf .git
git init --quiet
git add --all --force
git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit --quiet --message clone
url=file://$place/clone

cargo package --quiet --no-verify "${libraries[@]/#/--package=}" --package=seawall-cli
mkdir -p "$place/package/.cargo" "$place/git"
for package in "${libraries[@]}" seawall-cli; do
    tar -xmf "$CARGO_TARGET_DIR/package/$package-$version.crate" -C "$place/package"
done
# The unpacked packages stand in for the registry's.
cat >"$place/package/.cargo/config.toml" <<END
[patch.crates-io]
seawall = { path = "seawall-$version" }
seawall-archive = { path = "seawall-archive-$version" }
seawall-replica = { path = "seawall-replica-$version" }
END

# dependency SOURCE PACKAGE [MORE]: prints a line of a manifest.
dependency() {
    case $1 in
        package) echo "$2 = { path = \"../$2-$version\"${3:+, $3} }" ;;
        git) echo "$2 = { git = \"$url\"${3:+, $3} }" ;;
    esac
}

# manifest SOURCE PACKAGE
manifest() {
    local tokio='tokio = { version = "1", features = ["macros", "rt"] }'
    printf '[package]\nname = "user-of-%s"\nedition = "2024"\n\n[dependencies]\n' "$2"
    if [ "$2" = seawall-replica ]; then dependency "$1" "$2" 'features = ["tls"]'; else dependency "$1" "$2"; fi
    case $2 in
        seawall-archive) dependency "$1" seawall 'default-features = false' ;;
        seawall-replica) dependency "$1" seawall && echo "$tokio" ;;
        seawall-openraft) echo 'openraft = { version = "0.10.2", features = ["serde"] }' && echo "$tokio" ;;
        seawall-openraft-09) echo 'openraft = { version = "0.9", features = ["serde", "storage-v2"] }' && echo "$tokio" ;;
    esac
}

# Each example that a package contains must build from that package.
for package in "${libraries[@]}"; do
    [ -d "$place/package/$package-$version/examples" ] || continue
    (cd "$place/package/$package-$version" && cargo build --examples)
    echo "ok: the examples of $package"
done

for source in package git; do
    for package in "${libraries[@]}"; do
        mkdir -p "$place/$source/user-of-$package/src"
        cd "$place/$source/user-of-$package"
        manifest "$source" "$package" >Cargo.toml
        cp "$programs/$package.rs" src/main.rs
        cargo run
        if grep -q 'name = "shuttle"' Cargo.lock; then echo "the model checker is in a user's lock file" && exit 1; fi
        echo "ok: a program that depends on $package, from $source"
    done
    cd "$place/$source"
    from=(--git "$url" seawall-cli)
    [ "$source" = git ] || from=(--path "seawall-cli-$version")
    cargo install --debug --root . "${from[@]}"
    bin/seawall verify user-of-seawall/log
    bin/seawall archive verify user-of-seawall-archive/archive
    echo "ok: the CLI, from $source"
done
