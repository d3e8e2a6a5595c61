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
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/rust
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/bin
            ~/.cargo/registry
            target
          key: check-${{ runner.os }}-${{ hashFiles('Cargo.toml', 'Cargo.lock') }}
      - run: ./check
        env:
          # The fault-injection tests need root, so they run through sudo.
          CHRONON_SUDO: "1"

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
      - uses: actions/checkout@v4
      - uses: ./.github/actions/rust
      - run: cargo check --locked --lib --bins ${{ matrix.flags }}
      - name: Test the server without io_uring
        run: cargo test --locked -p chronon-server --no-default-features --lib
