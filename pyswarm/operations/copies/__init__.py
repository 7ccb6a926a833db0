"""Temporary copies of a stack."""
