"""Tests of keys, shares, pages and backup files."""
