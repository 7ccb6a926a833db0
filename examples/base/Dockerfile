# The base image of all examples. rootfs.sh creates rootfs.tar, so no image registry is needed.
FROM scratch
ADD rootfs.tar /
ENV DEBIAN_FRONTEND=noninteractive
CMD ["/bin/bash"]
