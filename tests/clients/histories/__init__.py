"""Histories of consumer groups under kills, and their judge."""
