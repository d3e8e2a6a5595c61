"""The command `chronon-worker`, which runs the calls of tasks."""
