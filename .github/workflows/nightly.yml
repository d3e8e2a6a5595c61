# Runs every night: ./check --full, a swarm of new seeds on eight machines with one merged report,
# exhaustive crash searches, and mutation tests of the simulator.
name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      span:
        description: Duration of the swarm on each machine
        default: 2h

permissions:
  contents: read

env:
  SHARDS: 8

jobs:
  # The steps that --full adds, and those that it makes longer.
  full-check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: long-tests, steps: units tests real-faults seeds grpc http ingest objects managed kafka stored-kafka packages }
          - { name: other-builds, steps: no-features fuzz-targets guest peers-bench }
          - { name: openraft, steps: openraft }
          - { name: stores, steps: stores }
          - { name: rustdoc, steps: rustdoc }
          - { name: install, steps: install }
          - { name: swarms, steps: same-trace swarm kafka-swarm sim-bench mutant }
          - { name: scenarios, steps: all-scenarios days scale crashes scenario-crashes }
          - { name: clusters, steps: upgrades growth kafka-kills }
          - { name: load, steps: instructions gunicorn schedules }
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility tests build the releases from the git history.
          fetch-depth: 0
      - uses: ./.github/actions/check
        with:
          name: ${{ matrix.name }}
          arguments: --full ${{ matrix.steps }}

  # Only results from the same binary can be merged, so all shards share one build.
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    outputs:
      start: ${{ steps.seeds.outputs.start }}
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/rust
      - run: cargo build --release --locked -p chronon-sim
      - uses: actions/upload-artifact@v7
        with:
          name: chronon-sim
          path: target/release/chronon-sim
      - name: Derive the first seed from the date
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
      - uses: actions/download-artifact@v8
        with:
          name: chronon-sim
      - name: Run one shard of the swarm
        # Exit statuses 10 to 15 are verdicts, which the merge job judges. Any other failure fails the shard.
        run: |
          chmod +x chronon-sim
          status=0
          ./chronon-sim swarm --start "${{ needs.build.outputs.start }}" --for "${{ inputs.span || '2h' }}" \
            --shard "${{ matrix.shard }}/$SHARDS" --out results || status=$?
          case "$status" in 0 | 1[0-5]) ;; *) exit "$status" ;; esac
      - uses: actions/upload-artifact@v7
        with:
          name: results-${{ matrix.shard }}
          path: results

  exhaust:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: chronon-sim
      - name: Try every crash point on small clusters
        run: |
          chmod +x chronon-sim
          ./chronon-sim exhaust
          ./chronon-sim exhaust --nodes 3 --requests 4 --crashes 1
          ./chronon-sim exhaust --nodes 3 --requests 8 --crashes 1 --corruption

  beyond-budget:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: chronon-sim
      - name: Inject more corruption than the design tolerates
        run: |
          chmod +x chronon-sim
          ./chronon-sim swarm --beyond-budget --start "${{ needs.build.outputs.start }}" --seeds 5000

  merge:
    needs: swarm
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          path: downloaded
      - name: Merge the shards, failing on new failures or unreached coverage marks
        run: |
          chmod +x downloaded/chronon-sim/chronon-sim
          downloaded/chronon-sim/chronon-sim merge downloaded/results-* --known sim/known.toml --all-marks --markdown "$GITHUB_STEP_SUMMARY"
      - name: Write an HTML report for the first seed of each new failure
        if: failure()
        run: |
          mkdir reports
          downloaded/chronon-sim/chronon-sim --json merge downloaded/results-* --known sim/known.toml \
            | jq -r 'select(.type == "news") | .new[].first_seeds[0]' | head -n 5 \
            | while read -r seed; do
                downloaded/chronon-sim/chronon-sim replay "$seed" --html "reports/$seed.html" || true
              done
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: reports
          path: reports

  mutants:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/rust
      - name: Check that the simulator finds every mutant outside sim/mutants/everyday
        run: >-
          find sim/mutants -name '*.toml' ! -path '*/everyday/*' -exec basename -s .toml {} +
          | xargs cargo run --release --locked -p chronon-sim -- mutants --for 30m

  exhausted-mutants:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/rust
      - name: Check that exhaust finds the mutants that name it
        run: cargo run --release --locked -p chronon-sim -- mutants --exhaust
