# Prints the numbers of passed, failed and skipped tests in the output of test runners.

{ gsub(/\033\[[0-9;]*m/, "") }

# nextest:    "Summary [ 1.2s] 45 tests run: 44 passed (1 slow), 1 timed out, 2 skipped"
# cargo test: "test result: ok. 45 passed; 0 failed; 2 ignored; 0 measured; 3 filtered out; ..."
# pytest:     "1 failed, 45 passed, 2 skipped in 1.20s"
/^ *Summary \[/ || /^test result:/ || /^[0-9]+ (passed|failed|skipped|error).* in [0-9.]+s/ {
  for (i = 2; i <= NF; i++) {
    if ($i ~ /^passed/) passed += $(i - 1)
    if ($i ~ /^(failed|timed|error)/) failed += $(i - 1)
    if ($i ~ /^(skipped|ignored|filtered)/) skipped += $(i - 1)
  }
}

# unittest: "Ran 45 tests in 1.2s", and then "OK (skipped=2)" or "FAILED (failures=1, errors=1)".
/^Ran [0-9]+ tests? in / { ran = $2 }
/^(OK|FAILED)( \(.*\))?$/ {
  for (i = 2; i <= NF; i++) {
    split($i, pair, "=")
    if (pair[1] ~ /skipped/) skipped += pair[2]; else failed += pair[2]
    ran -= pair[2]
  }
  if (ran > 0) passed += ran
  ran = 0
}

# node --test: one line for each count.
/^ℹ pass / { passed += $3 }
/^ℹ (fail|cancelled) / { failed += $3 }
/^ℹ skipped / { skipped += $3 }

END { print passed + 0, failed + 0, skipped + 0 }
