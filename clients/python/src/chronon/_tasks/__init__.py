"""Named functions that workers run, built on the blocking client and its consumer."""
