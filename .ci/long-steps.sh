# shellcheck shell=bash
# The steps that `./check --full` adds.

readonly RELEASE_NODE=target/release/chronon
# Seeds 5 and 13 have a single node. All but 5 encode their messages.
readonly TRACE_SEEDS=(3 5 13 24 27)

simulator() {
  target/release/chronon-sim "$@"
}

step_release_sim() {
  cargo build -q --locked --release -p chronon-sim
}

step_release_node() {
  cargo build -q --locked --release -p chronon
}

# This also lints the core and the simulator as they ship, without their unit tests.
step_no_features() {
  use_clippy
  cargo check -q --locked --no-default-features -p chronon -p chronon-sim
  cargo check -q --locked -p chronon-testbed --example quorum_register
}

# The fuzz workspace has a lock file of its own, and its library runs anywhere.
step_fuzz_targets() {
  cargo check -q --manifest-path tests/fuzz/Cargo.toml --locked --all-targets
  cargo test -q --manifest-path tests/fuzz/Cargo.toml --locked --lib
}

# The workspaces share a target directory, so that the testbed is compiled once.
step_stores() {
  local guest
  for guest in redb redb/later sqlite; do
    cargo test -q --manifest-path "sim/guests/$guest/Cargo.toml" --locked --target-dir sim/guests/redb/target
  done
}

step_guest() {
  cargo test -q --manifest-path sim/guests/raft-rs/Cargo.toml --locked
}

# Cargo finds the guest's flags only from the guest's folder. A lock file holds one version of
# openraft 0.9, so the fixed version is built in a copy, which lies equally deep.
step_openraft() (
  local target=$PWD/sim/guests/openraft/target copy=$PWD/target/guests/openraft-fixed
  local failure=failures/commit-without-quorum.toml
  unset RUSTFLAGS
  cd sim/guests/openraft || exit
  cargo test -q --locked --target-dir "$target"
  "$target/debug/openraft-0-10" swarm --seeds 30 --check-determinism
  breaks_invariant CommittedOnQuorum "$target/debug/openraft-0-9" replay "$failure"

  rm -rf "$copy"
  mkdir -p "$copy"
  cp -pR .cargo Cargo.* failures src "$copy"
  cd "$copy" || exit
  cargo update -q openraft@0.9.24 --precise 0.9.25
  cargo build -q --locked --target-dir "$target" --bin openraft-0-9
  "$target/debug/openraft-0-9" replay "$failure"
  "$target/debug/openraft-0-9" swarm --seeds 100 --check-determinism
  breaks_invariant KeepsRunning "$target/debug/openraft-0-9" replay failures/snapshot-after-higher-vote.toml
)

# Usage: breaks_invariant NAME COMMAND...
breaks_invariant() {
  local verdict status=0
  verdict=$("${@:2}") || status=$?
  echo "$verdict"
  [ "$status" = 10 ] && grep -q "$1" <<<"$verdict"
}

step_peers_bench() {
  cargo check -q --manifest-path tests/benches/peers/Cargo.toml --locked
}

step_install() {
  env -u CARGO_TARGET_DIR tests/install.sh
}

# A seed must give the same trace in debug and release builds.
step_same_trace() {
  local seed debug release
  for seed in "${TRACE_SEEDS[@]}"; do
    debug=$(trace_of "$SIMULATOR" --json replay "$seed" --search cluster)
    release=$(trace_of simulator --json replay "$seed" --search cluster)
    if [ "$debug" != "$release" ]; then
      echo "seed $seed: trace $debug in debug, $release in release"
      return 1
    fi
  done
  echo "${#TRACE_SEEDS[@]} seeds replayed in both"
}

# trace_of COMMAND...: the hash of the trace in the verdict that the command prints.
trace_of() {
  local verdict
  verdict=$("$@")
  [[ $verdict =~ \"trace\":\"([0-9a-f]+)\" ]] || { echo "no trace in: $verdict" >&2; return 1; }
  echo "${BASH_REMATCH[1]}"
}

step_swarm() {
  simulator swarm --seeds 1000 --check-determinism
}

step_kafka_swarm() {
  simulator swarm --profile kafka --start 1000 --seeds 200 --check-determinism
}

step_all_scenarios() {
  simulator run scenarios
}

step_days() {
  simulator run scenarios/days
}

step_scale() {
  simulator run --consensus vsr scenarios/scale
}

step_crashes() {
  # Three requests are enough for one node to roll and free segments and to write a snapshot.
  simulator exhaust --requests 3
  simulator exhaust --nodes 3 --requests 1 --crashes 1
  simulator exhaust --consensus raft --nodes 3 --requests 1 --crashes 1
  simulator exhaust --nodes 3 --requests 1 --crashes 1 --corruption
}

# Each search starts at the part of its scenario that matters.
step_scenario_crashes() {
  simulator exhaust scenarios/crashes/concurrent-flushes.toml
  simulator exhaust scenarios/crashes/snapshot-transfer.toml --from 3.1s --crashes 1
  simulator exhaust scenarios/crashes/snapshot-received-during-save.toml --from 4.34s --crashes 1
  simulator exhaust scenarios/crashes/segment-freed-in-view-change.toml --from 6.7s --crashes 1
  simulator exhaust scenarios/crashes/boot-on-full-disk.toml --from 9s --crashes 1
  simulator exhaust scenarios/crashes/old-primary-rejoins.toml --from 150ms --crashes 1
  simulator exhaust scenarios/crashes/segments-freed-during-partition.toml --from 400ms --crashes 1
  simulator exhaust scenarios/crashes/entry-in-freed-segment.toml --from 1400ms --crashes 1
  simulator exhaust scenarios/crashes/journal-is-trimmed.toml --crashes 1
  simulator exhaust scenarios/crashes/forced-reconfiguration.toml --from 1490ms --crashes 1
}

step_sim_bench() {
  simulator bench
}

step_mutant() {
  simulator mutants quorum-one-short
}

step_upgrades() {
  local upgrade=(python3 tests/compat/tools/rolling_upgrade.py "$NODE")
  require_python
  [ -n "${CHRONON_OLD:-}" ] || git cat-file -e ca70cb2c || skip "it needs the git history"
  "${upgrade[@]}"
  "${upgrade[@]}" --consensus raft
  "${upgrade[@]}" --placed
  python3 tests/compat/tools/migration.py "$NODE"
}

step_growth() {
  suite tests/compat/tools/growth.py "$NODE"
}

step_kafka_kills() {
  use_environment kafka-clients
  python3 tests/kafka/kills.py "$NODE"
}

step_instructions() {
  use_environment outside-clients
  require valgrind
  python3 tests/benches/instructions.py "$RELEASE_NODE"
  python3 tests/benches/instructions.py "$RELEASE_NODE" --batched
}

step_gunicorn() {
  use_environment gunicorn
  suite tests/gunicorn/run.py "$RELEASE_NODE"
}

step_schedules() {
  SCHEDULES=20000 suite tests/http/run.py "$RELEASE_NODE" -k one_instant
}
