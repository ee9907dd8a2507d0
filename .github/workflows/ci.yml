# Runs the steps of `.ci/run`, each in a job of its own, and the tests on other systems.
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
  steps:
    runs-on: ubuntu-latest
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: echo "names=$(.ci/run --list | jq --raw-input . | jq --slurp --compact-output .)" >> "$GITHUB_OUTPUT"
  run:
    needs: steps
    name: ${{ matrix.step }}
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.steps.outputs.names) }}
    steps:
      - uses: actions/checkout@v4
        with:
          # `compatibility` and `replica-upgrade` build the earlier releases.
          fetch-depth: 0
      - if: matrix.step == 'dependencies' || matrix.step == 'compatibility'
        uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny,cargo-machete,cargo-semver-checks
      - run: .ci/run ${{ matrix.step }}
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
