#!/usr/bin/env bash
# Installs both binaries into empty prefixes, from the packages and from a git URL, and runs them
# from another directory. It tests a copy of the working tree, including uncommitted changes.
#
#   tests/install.sh           release builds, as a user gets them
#   tests/install.sh --debug   debug builds: faster, but these always have overflow checks
#
# Builds go to CARGO_TARGET_DIR, or to target/install if that is not set.
set -euo pipefail

ROOT=$(cd "$(dirname "$0")/.." && pwd)
readonly ROOT
readonly START_SECONDS_MAX=60
readonly COMMAND_SECONDS_MAX=300
INSTALL=(cargo install --quiet --locked)
NODE=

main() {
  case "$*" in
    "") ;;
    --debug) INSTALL+=(--debug) ;;
    *) echo "usage: tests/install.sh [--debug]" >&2 && exit 2 ;;
  esac
  CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$ROOT/target/install}
  mkdir -p "$CARGO_TARGET_DIR"
  CARGO_TARGET_DIR=$(cd "$CARGO_TARGET_DIR" && pwd)
  export CARGO_TARGET_DIR
  # These would override the settings under test.
  unset "${!CHRONON_@}" "${!MIMALLOC_@}"

  WORK=$(mktemp -d)
  # Cargo names its clone after this folder, and the unique name lets clean_up find the clone.
  SOURCE=$WORK/chronon-$(basename "$WORK" | tr -dc '[:alnum:]')
  trap clean_up EXIT
  cd "$WORK"

  copy_source
  install_from_packages "$WORK/from-packages"
  try_binaries "$WORK/from-packages"
  install_from_git "$WORK/from-git"
  try_binaries "$WORK/from-git"
  echo "install: both binaries work from the packages and from a git URL"
}

# Commits a copy of the working tree to a new repository, and sets COMMIT.
copy_source() {
  local file
  mkdir "$SOURCE"
  git -C "$ROOT" ls-files -z --cached --others --exclude-standard \
    | while IFS= read -r -d '' file; do
        if [ -e "$ROOT/$file" ]; then printf '%s\0' "$file"; fi
      done \
    | tar -C "$ROOT" --null -T - -cf - | tar -C "$SOURCE" -xf -
  git -C "$SOURCE" init --quiet
  git -C "$SOURCE" add --all --force
  git -C "$SOURCE" -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false \
    commit --quiet --no-verify --message "Copy the working tree"
  COMMIT=$(git -C "$SOURCE" rev-parse HEAD | cut -c 1-12)
}

# install_from_packages PREFIX
install_from_packages() {
  local crate name licence
  echo "install: from the packages"
  (cd "$SOURCE" && cargo package --quiet --workspace --locked --no-verify --target-dir "$WORK/packed")
  # The packages depend on each other through crates.io, so a patch stands in for the registry.
  echo "[patch.crates-io]" >patch.toml
  for crate in packed/package/chronon*.crate; do
    name=$(basename "$crate" .crate)
    name=${name%-[0-9]*.*.*}
    mkdir -p "unpacked/$name"
    tar -C "unpacked/$name" --strip-components 1 -xzf "$crate"
    for licence in LICENSE-APACHE LICENSE-MIT; do
      cmp "$ROOT/$licence" "unpacked/$name/$licence" || fail "package $name lacks $licence"
    done
    echo "$name = { path = \"$WORK/unpacked/$name\" }" >>patch.toml
  done
  for name in chronon chronon-sim; do
    # Enters the patch in the package's lock file. All other versions stay locked.
    cargo metadata --quiet --format-version 1 --config "$WORK/patch.toml" \
      --manifest-path "unpacked/$name/Cargo.toml" >/dev/null
    if grep -A2 '^name = "chronon' "unpacked/$name/Cargo.lock" | grep '^source = '; then
      fail "package $name resolves a chronon crate from a registry, which may be an unrelated one"
    fi
    "${INSTALL[@]}" --root "$1" --config "$WORK/patch.toml" --path "unpacked/$name"
  done
}

# install_from_git PREFIX
install_from_git() {
  local name
  echo "install: from a git URL"
  for name in chronon chronon-sim; do
    "${INSTALL[@]}" --root "$1" --git "file://$SOURCE" "$name"
  done
}

# try_binaries PREFIX
try_binaries() {
  local bin=$1/bin name version
  mkdir "$1.run"
  cd "$1.run"
  for name in chronon-sim chronon; do
    version=$("$bin/$name" --version)
    expect "$version" "^$name [0-9][^ ]* \\($COMMIT\\)$"
    expect "$version" "^overflow checks: on$"
    "$bin/$name" man man >/dev/null
    [ -s "man/$name.1" ] || fail "$name wrote no man page"
  done
  expect "$version" "^allocator: mimalloc, purge_delay=10000, allow_thp=1$"
  [ "$(uname)" != Linux ] || expect "$version" "^features: io_uring, lab$"
  bounded "$bin/chronon-sim" swarm --seeds 3 | tail -n 1
  publish_and_subscribe "$bin/chronon"
  publish_and_subscribe "$bin/chronon" --disk sync
  cd "$WORK"
}

# publish_and_subscribe BINARY [FLAGS OF SERVE...]
publish_and_subscribe() {
  local chronon=$1 deadline=$((SECONDS + START_SECONDS_MAX)) address='"grpc":"([0-9.:]+)"' server received
  shift
  : >node.out
  "$chronon" --output json serve --dev --requests 127.0.0.1:0 --http 127.0.0.1:0 --grpc 127.0.0.1:0 "$@" \
    >node.out 2>node.log &
  NODE=$!
  until [[ $(<node.out) =~ $address ]]; do
    if ! kill -0 "$NODE" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
      fail "the node did not start: $(<node.log)"
    fi
    sleep 0.1
  done
  server=http://${BASH_REMATCH[1]}
  bounded "$chronon" topic create hello --server "$server"
  bounded "$chronon" publish hello "hello from an installed binary" --in 200ms --server "$server"
  received=$(bounded "$chronon" subscribe hello --group me --count 1 --server "$server")
  expect "$received" "hello from an installed binary"
  kill "$NODE"
  wait "$NODE" || fail "the node exited with status $?: $(<node.log)"
  NODE=
}

bounded() {
  timeout "$COMMAND_SECONDS_MAX" "$@" || fail "status $? from: $*"
}

# expect TEXT PATTERN: fails unless a line of TEXT matches.
expect() {
  grep -qE "$2" <<<"$1" || fail "no line matches '$2' in: $1"
}

fail() {
  echo "install: FAILED: $1" >&2
  exit 1
}

clean_up() {
  local clones=${CARGO_HOME:-$HOME/.cargo}/git name=${SOURCE##*/}
  if [ -n "$NODE" ] && kill "$NODE" 2>/dev/null; then wait "$NODE" || true; fi
  rm -rf "$WORK" "$clones/db/$name"-* "$clones/checkouts/$name"-*
}

main "$@"
