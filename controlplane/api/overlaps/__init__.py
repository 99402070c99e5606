"""Finds what an app would share with another app or environment, although they look separate."""
