"""Helps people who type statements. The prompt and the console share this code."""
