"""Lists the times that a stack can return to, and returns it to one."""
