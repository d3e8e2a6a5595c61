"""A Django application, and a backend of Django's task framework. It needs Django 6.1 or later."""

from ._backend import Backend, Task, get_tasks

__all__ = ["Backend", "Task", "get_tasks"]
