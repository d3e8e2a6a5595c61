# Every night: seeds that nobody has run before, on eight machines, put together on the page of the run; every planted bug;
# and the long checks.
name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      span:
        description: How long each machine runs seeds
        default: 2h

permissions:
  contents: read

env:
  SHARDS: 8

jobs:
  full-check:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          # The last release is built from the history.
          fetch-depth: 0
      - name: Rust, as Cargo.toml names it
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal --component rustfmt --component clippy
          rustup default "$version"
      - name: Tools that ./check installs
        uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/bin/cargo-nextest
            ~/.cargo/bin/cargo-semver-checks
          key: full-check-${{ runner.os }}-${{ hashFiles('Cargo.toml', 'check') }}
      - run: ./check --full
        env:
          # Jobs do not run as root, and real faults need it.
          CHRONON_SUDO: "1"

  # Results of one build alone can be put together, so it is built once.
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    outputs:
      start: ${{ steps.seeds.outputs.start }}
    steps:
      - uses: actions/checkout@v4
      - name: Rust, as Cargo.toml names it
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"
      - run: cargo build --release --locked -p chronon-sim
      - uses: actions/upload-artifact@v4
        with:
          name: chronon-sim
          path: target/release/chronon-sim
      - name: The first seed, another one each night
        id: seeds
        run: echo "start=$(date -u +%Y%m%d)000000" >> "$GITHUB_OUTPUT"

  swarm:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: chronon-sim
      - name: Seeds
        # Verdicts (10 to 15) are judged once all shards are together. Any other failure, such as a kill, is no result.
        run: |
          chmod +x chronon-sim
          status=0
          ./chronon-sim swarm --start "${{ needs.build.outputs.start }}" --for "${{ inputs.span || '2h' }}" \
            --shard "${{ matrix.shard }}/$SHARDS" --out results || status=$?
          case "$status" in 0 | 1[0-5]) ;; *) exit "$status" ;; esac
      - uses: actions/upload-artifact@v4
        with:
          name: results-${{ matrix.shard }}
          path: results

  exhaust:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: chronon-sim
      - name: Every crash there can be on a small cluster
        run: |
          chmod +x chronon-sim
          ./chronon-sim exhaust
          ./chronon-sim exhaust --nodes 3 --requests 4 --crashes 1
          ./chronon-sim exhaust --nodes 3 --requests 8 --crashes 1 --rot

  beyond-budget:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: chronon-sim
      - name: More rot than the design survives
        run: |
          chmod +x chronon-sim
          ./chronon-sim swarm --beyond-budget --start "${{ needs.build.outputs.start }}" --seeds 5000

  together:
    needs: swarm
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: downloaded
      - name: Known failures do not count, and every mark must have been reached
        run: |
          chmod +x downloaded/chronon-sim/chronon-sim
          downloaded/chronon-sim/chronon-sim merge downloaded/results-* --known sim/known.toml --markdown "$GITHUB_STEP_SUMMARY"
      - name: A picture of the first seed of each new failure
        if: failure()
        run: |
          mkdir pictures
          downloaded/chronon-sim/chronon-sim --json merge downloaded/results-* --known sim/known.toml \
            | jq -r 'select(.type == "news") | .new[].first_seeds[0]' | head -n 5 \
            | while read -r seed; do
                downloaded/chronon-sim/chronon-sim replay "$seed" --html "pictures/$seed.html" || true
              done
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: pictures
          path: pictures

  mutants:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
      - name: Rust, as Cargo.toml names it
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"
      - name: Does the simulator find every planted bug?
        run: cargo run --release --locked -p chronon-sim -- mutants

  exhausted-mutants:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
      - name: Rust, as Cargo.toml names it
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"
      - name: Does exhaust find those that name it?
        run: cargo run --release --locked -p chronon-sim -- mutants --exhaust
