# shellcheck shell=bash
# The steps of ./check that run on every change. They build the debug profile only.

# A fixed seed makes a failing property test fail again.
export PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-20261120}"
# The steps find the programs here.
export CARGO_TARGET_DIR=$PWD/target
# Without incremental state and debug information, the code compiles faster and runs faster.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
export CARGO_PROFILE_DEV_DEBUG=${CARGO_PROFILE_DEV_DEBUG:-false}

readonly NODE=target/debug/chronon
readonly SIMULATOR=target/debug/chronon-sim
CORES=$(getconf _NPROCESSORS_ONLN)
readonly CORES
readonly SUITE_SECONDS_MAX=1500
# The long form of a suite also shares the cores with the other long steps.
readonly FULL_SUITE_SECONDS_MAX=3600
# Short seeds of whole clusters that have every feature between them. A unit test of the simulator checks that.
readonly SMOKE_SEEDS=(9 20 22 33)

# Every cargo command resolves the same features, so that each crate is compiled once. For that it
# must also name a test or an example, because dev-dependencies add features.
WORKSPACE=(--locked --workspace --features 'chronon/real-faults,chronon/unit-tests')
# Each codegen unit optimizes its own copy of inlined functions, so more units than cores are waste.
if [ "$CARGO_INCREMENTAL" = 0 ]; then
  WORKSPACE+=("--config=profile.dev.package.chronon-core.codegen-units=$(((CORES + 1) / 2))")
  WORKSPACE+=("--config=profile.dev.package.chronon-db.codegen-units=$(((CORES + 1) / 2))")
  WORKSPACE+=("--config=profile.dev.package.chronon-sim.codegen-units=$CORES")
  WORKSPACE+=("--config=profile.dev.package.chronon-testbed.codegen-units=$CORES")
fi
LINTING=("${WORKSPACE[@]}")
if clippy-driver --version &>/dev/null; then
  LINTING+=(--config 'build.rustc-workspace-wrapper=".ci/compile"')
fi
# The examples of the releases need only their types checked.
readonly PRODUCT=("${LINTING[@]}" --exclude 'released-examples*')
# The unit tests of these four are inside their libraries, and `tests/units.rs` runs them.
readonly TESTS=(--exclude chronon-core --exclude chronon-db --exclude chronon-sim --exclude chronon-testbed --tests)

step_format() {
  require_component fmt rustfmt
  cargo fmt --all --check
}

# Only --full builds these workspaces, but a new dependency of the product outdates their lock files.
step_locks() {
  local lock
  for lock in tests/fuzz/Cargo.lock tests/benches/*/Cargo.lock sim/guests/*/Cargo.lock sim/guests/redb/later/Cargo.lock; do
    cargo update -q --workspace --locked --manifest-path "${lock%.lock}.toml"
  done
}

step_quick() {
  require_component clippy clippy
  unset CARGO_INCREMENTAL CARGO_PROFILE_DEV_DEBUG
  cargo clippy -q -p chronon-core -p chronon-db -p chronon-sim -p chronon-testbed --all-targets -- -D warnings
  without_long_tests cargo test -q --no-fail-fast -p chronon-core -p chronon-db -p chronon-sim -p chronon-testbed --lib
}

step_build() {
  cargo build -q "${PRODUCT[@]}" --bins --test units
}

step_build_tests() {
  cargo build -q "${PRODUCT[@]}" "${TESTS[@]}"
  if has cargo-nextest; then
    # With this list, nextest does not wait for the lock that Clippy holds on target/.
    cargo nextest list --cargo-quiet "${PRODUCT[@]}" "${TESTS[@]}" --list-type binaries-only --message-format json \
      >"$RESULTS/binaries.json"
  fi
}

step_doctests() {
  cargo test -q --doc "${PRODUCT[@]}"
}

# These two reuse the build, if the run has one. Alone, they are quicker without it.
step_clippy() {
  if [[ ${LINTING[*]} == *.ci/compile* ]] && is_selected build-tests; then
    {
      cargo build -q --color never "${LINTING[@]}" --lib --bins --examples
      cargo build -q --color never "${PRODUCT[@]}" "${TESTS[@]}"
    } 2>&1 | awk '{ print } /^warning/ { found = 1 } END { exit found }'
  else
    use_clippy
    cargo check -q "${WORKSPACE[@]}" --lib --bins --examples
    cargo check -q "${WORKSPACE[@]}" "${TESTS[@]}"
  fi
}

step_rustdoc() {
  if is_selected build; then
    RUSTDOC=$PWD/.ci/document cargo test -q --doc --no-fail-fast "${PRODUCT[@]}"
  else
    use_clippy
    RUSTDOCFLAGS='-D warnings' cargo doc -q --no-deps "${WORKSPACE[@]}" --lib --example wallet
  fi
}

# Sets what `cargo clippy -- -Dwarnings` sets, so that `cargo doc` can reuse the checked crates.
use_clippy() {
  require_component clippy clippy
  export RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings
}

step_units() {
  # A test writes the HTML report of a failing run here, for the step `report`.
  export CHRONON_PICTURE=$PWD/target/report.html
  rm -f "$CHRONON_PICTURE"
  if has cargo-nextest; then
    nextest "$CORES" 'binary(=units)'
  else
    without_long_tests cargo test -q "${PRODUCT[@]}" --test units
  fi
}

step_tests() {
  if has cargo-nextest; then
    nextest $((CORES + 3)) 'not binary(=units) and not binary(=real_faults)'
  else
    # Cargo cannot leave out a test binary. A runner can.
    CHRONON_OMIT='units real_faults' with_runner without_long_tests cargo test -q --no-fail-fast "${PRODUCT[@]}" "${TESTS[@]}"
  fi
}

step_real_faults() {
  require_real_faults
  if has cargo-nextest; then
    with_runner nextest 1 'binary(=real_faults)'
  else
    RUST_TEST_THREADS=1 with_runner without_long_tests cargo test -q "${PRODUCT[@]}" --test real_faults
  fi
}

# nextest THREADS FILTER
nextest() {
  without_long_tests cargo nextest run --binaries-metadata "$RESULTS/binaries.json" --test-threads "$1" -E "$2" \
    --no-fail-fast --status-level fail --final-status-level fail
}

# Runs a test command. Unless the check is --full, it skips the tests in .ci/long-tests.
without_long_tests() {
  local name command=("$@" --)
  if [ -z "${CHRONON_FULL:-}" ]; then
    while read -r name; do command+=(--skip "$name"); done < <(grep -v '^#' .ci/long-tests)
  fi
  "${command[@]}"
}

with_runner() {
  local host
  host=$(rustc --print host-tuple | tr '[:lower:]-' '[:upper:]_')
  export "CARGO_TARGET_${host}_RUNNER=$PWD/.ci/run-test-binary"
  "$@"
}

# The debug build is several times slower, so the longer scenarios are left to --full.
# So is the second run, under Raft, of those that name no protocol.
step_scenarios() {
  grep -rlE --null --include='*.toml' --exclude-dir=crashes --exclude-dir=days \
    '^length = "([0-9]+ms|1?[0-9]s|20s)"' scenarios \
    | xargs -0 -n 1 -P "$CORES" "$SIMULATOR" replay
}

step_seeds() {
  local omitted=.ci/long-seeds
  [ -z "${CHRONON_FULL:-}" ] || omitted=/dev/null
  printf '%s\n' seeds/*.toml | grep -vxFf "$omitted" \
    | xargs -n 1 -P "$CORES" "$SIMULATOR" replay ${CHRONON_FULL:+--check-determinism}
}

step_smoke() {
  printf '%s\0' "${SMOKE_SEEDS[@]}" | xargs -0 -n 1 -P "$CORES" "$SIMULATOR" swarm --search cluster --seeds 1 \
    --check-determinism --start
  local search
  for search in state-machines consensus drills; do
    "$SIMULATOR" swarm --search "$search" --seeds 2 --check-determinism
  done
}

# Runs ruff on all Python but the files that ruff.toml names, and mypy on Python that is not a test.
# `clients/check` runs mypy on the client package.
step_python_lints() {
  use_environment python-lints
  ruff check .
  find . \( -name target -o -name '.?*' -o -name tests -o -name clients -o -name node_modules \) -prune \
    -o -name '*.py' ! -name 'test_*' -exec mypy --strict --cache-dir target/mypy tests/benches tests/compat/tools \
    tests/docs/generate.py tests/support .github/actions/swarm {} +
}

# Works on a copy, so that node_modules stays out of the source tree.
step_console_lints() {
  require_node
  rm -rf target/console
  cp -R src/frontend/http/console target/console
  cd target/console || exit
  npm ci --silent --ignore-scripts
  npm run --silent lint
}

step_client_lints() {
  require_python
  require_node
  bounded "$SUITE_SECONDS_MAX" clients/check --prepare
  tests/compat/tools/clients/interfaces
  lint_exec_library
}

# The JavaScript of `chronon-sim exec init` borrows the tools of the TypeScript client.
lint_exec_library() (
  local work=target/exec-library
  rm -rf "$work"
  cp -R sim/testbed/exec/libraries "$work"
  ln -s ../clients/typescript/node_modules "$work/node_modules"
  cd "$work" || exit
  node_modules/.bin/tsc --allowJs --checkJs --noEmit --strict --skipLibCheck --target es2025 \
    --module nodenext --types node node.mjs
  node_modules/.bin/eslint --max-warnings 0 .
)

step_clients() {
  bounded "$SUITE_SECONDS_MAX" clients/check --test "$NODE"
  suite tests/docs/test_client_pages.py target/debug
}

# suite SCRIPT ARGUMENT...
suite() {
  local seconds=$SUITE_SECONDS_MAX
  [ -z "${CHRONON_FULL:-}" ] || seconds=$FULL_SUITE_SECONDS_MAX
  require_python
  bounded "$seconds" python3 "$@"
}

step_launcher() {
  suite tests/support/test_support.py
}

step_grpc() {
  use_environment outside-clients
  suite tests/outside/clients.py "$NODE" proto
}

step_http() {
  suite tests/http/run.py "$NODE"
}

step_ingest() {
  suite tests/ingest/run.py "$NODE"
}

step_objects() {
  PATH=$PATH:$PWD/target/seaweedfs/bin
  require weed
  suite tests/objects/run.py "$NODE"
}

step_managed() {
  PATH=$PATH:/usr/sbin
  require ip nsenter unshare
  unshare --map-root-user --net --mount true || skip "this system allows no user namespaces"
  [ -z "${CHRONON_FULL:-}" ] || use_environment managed
  suite tests/managed/run.py "$NODE"
}

step_kafka() {
  use_environment kafka-clients
  suite tests/kafka/run.py "$NODE"
}

step_stored_kafka() {
  use_environment kafka-clients
  require faketime
  suite tests/compat/tools/stored_kafka.py "$NODE"
}

step_manual() {
  suite tests/docs/test_pages.py target/debug
}

step_packages() {
  suite tests/packages/run.py target/debug
}

step_console() {
  use_browser
  suite tests/browser/console/run.py "$(browser)" "$NODE"
}

# Opens the reports of a failing run and of a run with brokers.
step_report() {
  use_browser
  suite tests/browser/picture.py "$(browser)" "$PWD/target/report.html"
  "$SIMULATOR" replay scenarios/broker/delayed-event-survives-the-primary.toml --html target/event.html
  suite tests/browser/event_steps.py "$(browser)" target/event.html
}

use_browser() {
  use_environment browser
  browser || skip "neither Chromium nor Chrome is installed"
}
