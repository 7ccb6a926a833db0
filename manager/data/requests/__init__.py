"""Stages what users ask of a volume."""
