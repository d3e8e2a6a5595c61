"""Tests of events as jobs: cancels, turns, limits, retries and outcomes."""
