"""Decides where tasks run. Pure functions of the state. Start with `place` and `one_pass`."""

from controlplane.scheduler.answers import Explanation, explain_spec, explain_task
from controlplane.scheduler.place import Decision, Scheduler, schedule

__all__ = ["Decision", "Explanation", "Scheduler", "explain_spec", "explain_task", "schedule"]
