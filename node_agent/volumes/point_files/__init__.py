"""Lists and reads the single files of restore points."""
