"""Tests of endpoints and scheduled webhooks."""
