# shellcheck shell=bash
# Runs the table STEPS of ./check in parallel lanes, and prints the summary. The step `a-b` is the
# function `step_a_b`. A finished step leaves a file with its result, on which other lanes wait.

readonly LOGS=$PWD/target/check
readonly SKIPPED_STATUS=77
# The chosen steps, each between spaces.
SELECTED=' '

usage() {
  echo "check: $1" >&2
  echo "usage: ./check [--quick | --list | [--full] [STEP...]]" >&2
  exit 2
}

list_steps() {
  local name scope description
  while read -r name scope _ _ description; do
    case $scope in
      check) printf '%-18s %s\n' "$name" "$description" ;;
      tool) printf '%-18s %s (when a step needs it)\n' "$name" "$description" ;;
      ?*) printf '%-18s %s (--%s)\n' "$name" "$description" "$scope" ;;
    esac
  done <<<"$STEPS"
}

steps_of_scope() {
  awk -v scope="$1" '$2 == scope { printf "%s ", $1 }' <<<"$STEPS"
}

# Prints the steps that a step needs. Fails if there is no such step.
needs_of() {
  awk -v name="$1" 'NF && $1 == name { found = 1; gsub(/^-$|,/, " ", $4); print $4 } END { exit !found }' <<<"$STEPS"
}

select_step() {
  local needs need
  needs=$(needs_of "$1") || usage "there is no step '$1'; ./check --list names them"
  SELECTED="$SELECTED$1 "
  for need in $needs; do select_step "$need"; done
}

is_selected() {
  [[ $SELECTED == *" $1 "* ]]
}

# skip REASON: ends the current step as one that cannot run here.
skip() {
  echo "skipped: $1"
  exit "$SKIPPED_STATUS"
}

run_steps() {
  local name lane
  for name in "$@"; do select_step "$name"; done
  mkdir -p "$LOGS"
  RESULTS=$(mktemp -d)
  trap stop_lanes EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM HUP
  # Job control gives each lane a process group, so that stop_lanes reaches everything in it.
  set -m
  while read -r lane; do
    run_lane "$lane" </dev/null &
  done < <(awk 'NF && !seen[$3]++ { print $3 }' <<<"$STEPS")
  set +m
  wait
  summarize
}

stop_lanes() {
  local lane
  for lane in $(jobs -pr); do kill -- "-$lane" || echo "check: a lane had ended already" >&2; done
  wait
  rm -rf "$RESULTS"
}

run_lane() {
  local name lane
  set +m
  # Other lanes would wait for ever for the steps of a lane that has died.
  trap '[ $? = 0 ] || kill $$' EXIT
  trap 'exit 1' PIPE
  trap 'exit 0' TERM
  case $1 in
    # The bash of macOS has no BASHPID.
    cargo | compute) sh -c 'renice 19 -p "$PPID"' >/dev/null || echo "check: lane $1 keeps its priority" ;;
  esac
  while read -r name _ lane _; do
    if [ "$lane" = "$1" ] && is_selected "$name"; then run_step "$name" </dev/null; fi
  done <<<"$STEPS"
}

run_step() {
  local name=$1 need began status result
  local log=$LOGS/$name.log
  for need in $(needs_of "$name"); do
    until [ -s "$RESULTS/$need" ]; do sleep 1; done
    read -r result _ <"$RESULTS/$need"
    if [ "$result" != passed ]; then
      echo "skipped: it needs the step $need" >"$log"
      echo "skipped 0 0" >"$RESULTS/$name"
      return
    fi
  done
  echo "==> $name"
  began=$SECONDS
  # Inside a condition, bash would disable `set -e` for the step.
  set +e
  (
    set -e
    trap 'times >"$RESULTS/$name.times"' EXIT
    "step_${name//-/_}"
  ) >"$log" 2>&1
  status=$?
  set -e
  case $status in
    0) result=passed ;;
    "$SKIPPED_STATUS") result=skipped ;;
    *) result=FAILED && echo "exit status $status" >>"$log" && cat "$log" ;;
  esac
  echo "    $name: $result, $((SECONDS - began)) s"
  echo "$result $((SECONDS - began)) $(processor_seconds "$RESULTS/$name.times")" >"$RESULTS/$name"
}

# Sums the output of `times`, whose lines read "1m2.3s 0m4.5s".
processor_seconds() {
  awk -F '[ms]' '{ sum += ($1 + $3) * 60 + $2 + $4 } END { printf "%d", sum }' "$1"
}

# Fails if a step has failed, or if one that only --full has was skipped.
# A failed or skipped step without test counts stands for one test.
summarize() {
  local name scope result seconds processor passed failed skipped
  local all_passed=0 all_failed=0 all_skipped=0 failures=''
  local row='%-18s %-8s %7s %7s %7s %7s %7s\n'
  echo
  # shellcheck disable=SC2059
  printf "$row" step result "time s" "cpu s" passed failed skipped
  while read -r name scope _; do
    is_selected "$name" || continue
    read -r result seconds processor <"$RESULTS/$name"
    read -r passed failed skipped < <(awk -f .ci/count-tests.awk "$LOGS/$name.log")
    if [ "$result" = skipped ] && [ "$skipped" = 0 ]; then skipped=1; fi
    if [ "$result" = FAILED ] && [ "$failed" = 0 ]; then failed=1; fi
    if [ "$failed" != 0 ] || [ "$scope $result" = "full skipped" ]; then failures="$failures $name"; fi
    # shellcheck disable=SC2059
    printf "$row" "$name" "$result" "$seconds" "$processor" "$passed" "$failed" "$skipped"
    sed -n 's/^skipped: /    &/p' "$LOGS/$name.log"
    all_passed=$((all_passed + passed))
    all_failed=$((all_failed + failed))
    all_skipped=$((all_skipped + skipped))
  done <<<"$STEPS"
  if [ -n "$failures" ]; then
    echo "check: FAILED in $SECONDS s; to repeat: ./check${CHRONON_FULL:+ --full}$failures"
  else
    echo "check: no step failed, in $SECONDS s"
  fi
  echo "tests: $all_passed passed, $all_failed failed, $all_skipped skipped"
  [ -z "$failures" ]
}
