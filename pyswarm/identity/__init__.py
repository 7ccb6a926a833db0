"""What an object is called, which stack it belongs to, and which kind of stack or workload it is. Does no I/O."""
