"""Converts arguments and results by their annotations."""
