"""Converts tables and rows of many devices to blocks, and their local times to UTC."""
