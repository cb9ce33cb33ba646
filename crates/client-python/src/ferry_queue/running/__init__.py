"""Calls the functions of tasks, in threads, coroutines or processes, and finds their outcomes."""
