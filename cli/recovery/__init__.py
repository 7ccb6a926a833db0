"""The commands that list the times to which a stack can return, and return it to one."""
