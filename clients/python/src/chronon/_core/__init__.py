"""Logic that the sync and async clients share. It performs no I/O."""
