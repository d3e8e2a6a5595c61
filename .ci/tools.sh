# shellcheck shell=bash
# Finds and installs the tools of ./check. A tool that cannot be installed is no failure: the steps
# that need it are skipped.

readonly INSTALL_SECONDS_MAX=600

step_system_tools() {
  local missing=()
  python3 -c 'import ensurepip' || missing+=(python3 python3-venv)
  if is_selected console-lints || is_selected client-lints || is_selected packages; then
    has npm || missing+=(nodejs npm)
  fi
  if is_selected console || is_selected report; then browser || missing+=(chromium); fi
  if is_selected real-faults; then has mkfs.xfs strace || missing+=(xfsprogs strace); fi
  if is_selected managed; then PATH=$PATH:/usr/sbin has ip || missing+=(iproute2); fi
  if is_selected stored-kafka || is_selected http; then has faketime || missing+=(faketime); fi
  if is_selected instructions; then has valgrind || missing+=(valgrind); fi
  # Debian starts these two as services, so only --full installs them.
  if is_selected ingest && [ -n "${CHRONON_FULL:-}" ]; then
    has redis-server promtool || missing+=(redis-server prometheus)
  fi
  [ ${#missing[@]} = 0 ] || install_packages "${missing[@]}" || echo "could not install ${missing[*]}"
  if is_selected objects && has micromamba && ! PATH=$PATH:target/seaweedfs/bin has weed; then
    bounded "$INSTALL_SECONDS_MAX" micromamba create -q -y -p "$PWD/target/seaweedfs" -c conda-forge seaweedfs=4.18 \
      || echo "could not install seaweedfs"
  fi
}

step_python_tools() {
  environment_for python-lints .ci/lint-requirements.txt python-lints
  environment_for outside-clients tests/outside/requirements.txt grpc instructions
  environment_for kafka-clients tests/kafka/requirements.txt kafka stored-kafka kafka-kills
  environment_for browser tests/browser/requirements.txt console report
  environment_for gunicorn tests/gunicorn/requirements.txt gunicorn
  [ -z "${CHRONON_FULL:-}" ] || environment_for managed tests/managed/requirements.txt managed
}

# environment_for NAME REQUIREMENTS STEP...: makes the virtual environment target/NAME if one of the
# steps will run. It stays until its requirements change.
environment_for() {
  local venv=target/$1 requirements=$2 name
  for name in "${@:3}"; do
    is_selected "$name" || continue
    if [ -x "$venv/bin/python" ] && cmp -s "$requirements" "$venv/requirements.txt"; then return; fi
    rm -rf "$venv"
    if python3 -m venv "$venv" && bounded "$INSTALL_SECONDS_MAX" "$venv/bin/pip" install -q --no-compile -r "$requirements"; then
      cp "$requirements" "$venv/requirements.txt"
    fi
    return
  done
}

# use_environment NAME: puts a virtual environment first on the step's PATH, or skips the step.
use_environment() {
  [ -f "target/$1/requirements.txt" ] || skip "its Python packages are missing; see target/check/python-tools.log"
  PATH=$PWD/target/$1/bin:$PATH
}

has() {
  local program
  for program in "$@"; do command -v "$program" >/dev/null || return 1; done
}

# require PROGRAM...: skips the step unless these are installed.
require() {
  local program
  for program in "$@"; do has "$program" || skip "$program is not installed"; done
}

require_python() {
  python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' || skip "it needs Python 3.11 or later"
}

require_node() {
  require npm
  node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' || skip "it needs Node.js 26 or later"
}

# require_component COMMAND COMPONENT: installs a part of the Rust toolchain, or skips the step.
require_component() {
  cargo "$1" --version || rustup component add "$2" || skip "$2 is not installed"
}

require_real_faults() {
  can_be_root || skip "it needs root, or CHRONON_SUDO=1"
  require mkfs.xfs xfs_io strace
  as_root strace -f --seccomp-bpf -o /dev/null true || skip "strace does not work here"
  mounts_loop_devices || skip "no XFS filesystem can be mounted from a file here"
}

# Prints the path of a browser.
browser() {
  # Chrome goes first: on Ubuntu 24.04, AppArmor denies other builds their sandbox.
  command -v google-chrome || command -v chromium || command -v chromium-browser
}

# bounded SECONDS COMMAND...: the command stays in its lane's process group. macOS has no `timeout`.
bounded() {
  if has timeout; then timeout --foreground "$@"; else "${@:2}"; fi
}

install_packages() {
  has apt-get && can_be_root || return 1
  echo "installing $*"
  # A fresh machine has empty package lists.
  as_root env DEBIAN_FRONTEND=noninteractive timeout "$INSTALL_SECONDS_MAX" \
    sh -c 'apt-get update -qq && apt-get install -qq -y --no-install-recommends "$@"' sh "$@"
}

can_be_root() {
  [ "$(id -u)" = 0 ] || { [ "${CHRONON_SUDO:-}" = 1 ] && sudo -n true; }
}

as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi
}

mounts_loop_devices() {
  local dir status=0
  dir=$(mktemp -d)
  mkdir "$dir/top"
  truncate -s 400M "$dir/image"
  { mkfs.xfs -q "$dir/image" && as_root mount -o loop "$dir/image" "$dir/top" && as_root umount "$dir/top"; } || status=$?
  rm -rf "$dir"
  return "$status"
}
