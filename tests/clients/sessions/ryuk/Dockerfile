# A stand-in for testcontainers/ryuk that uses the docker CLI. It removes the objects with a session's labels shortly
# after the session's connection closes.
FROM busybox
COPY docker libc.so.6 ld-linux-x86-64.so.2 session ryuk /bin/
RUN mkdir -p /lib64 /lib /var/run && mv /bin/ld-linux-x86-64.so.2 /lib64/ && mv /bin/libc.so.6 /lib/
ENV DOCKER_HOST=unix:///var/run/docker.sock LD_LIBRARY_PATH=/lib
EXPOSE 8080
CMD ["/bin/ryuk"]
