"""A Django project that enqueues in transactions, and serves its tasks."""
