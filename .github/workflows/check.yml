# Runs ./check on every change, and type-checks the configurations that ./check does not build.
name: check

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # Between them, the jobs name every step of ./check. tests/structure verifies that.
  check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-latest
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: lints, steps: format locks python-lints console-lints clippy rustdoc }
          - { name: simulator, steps: units doctests scenarios smoke seeds report }
          - { name: processes, steps: tests real-faults }
          - { name: protocols, steps: launcher grpc http ingest objects managed kafka stored-kafka }
          - { name: clients, steps: client-lints clients packages console manual }
    steps:
      - uses: actions/checkout@v7
      # The step `objects` installs its S3 server with it.
      - if: contains(matrix.steps, 'objects')
        uses: mamba-org/setup-micromamba@v3
      - uses: ./.github/actions/check
        with:
          name: ${{ matrix.name }}
          arguments: ${{ matrix.steps }}

  types:
    name: ${{ matrix.name }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: macOS, runner: macos-latest, flags: --workspace }
          - { name: no default features, runner: ubuntu-latest, flags: -p chronon --no-default-features }
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/rust
      - run: cargo check --locked --lib --bins ${{ matrix.flags }}
      - name: Test the server without io_uring
        run: |
          cargo test --locked -p chronon-server --no-default-features --lib
          cargo test --locked --no-default-features --features lab --test disks backends::
