# Runs `.ci/run`, and the tests on other systems.
name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The step `released-programs` takes the manual of the last release.
          fetch-depth: 0
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny,cargo-machete,cargo-nextest,mdbook
      - run: .ci/run
  # The tests on other systems. The project has no such machines of its own, and these jobs have not been run yet.
  systems:
    name: tests on ${{ matrix.machine }}
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        machine: [macos-latest, windows-latest, ubuntu-24.04-arm]
    steps:
      - uses: actions/checkout@v4
      # The raft crate bundles no protoc for Apple silicon.
      - if: runner.os == 'macOS'
        run: brew install protobuf && echo "PROTOC=$PWD/.ci/protoc" >> "$GITHUB_ENV"
      - run: cargo test
