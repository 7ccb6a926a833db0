"""Creates images from Dockerfiles, containers and archives of files. Holds the build contexts and the step cache."""
