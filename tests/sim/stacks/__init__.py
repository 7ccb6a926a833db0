"""The simulation of all features together, from the command line to the containers and their disks."""
