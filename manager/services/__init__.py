"""Services: users' changes, the tasks that each mode needs, rolling updates and autoscaling."""
