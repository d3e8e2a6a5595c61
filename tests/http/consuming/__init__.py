"""Tests of claims and subscriptions."""
