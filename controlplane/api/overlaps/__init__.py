"""Finds what an app would share with its copy in another environment, which looks separate."""
