FROM scratch
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "-s", "/bin"]
COPY main tools /bin/
RUN chmod 755 /bin/main /bin/tools && for tool in status mounted limit cgroup address resolve ask try; do ln -s tools /bin/$tool; done \
 && mkdir -p /etc /root /home/app /seed/sub /empty /var && mkdir -p /tmp /run && chmod 1777 /tmp && ln -s /run /var/run \
 && printf 'root:x:0:0::/root:/bin/sh\napp:x:1234:1235::/home/app:/bin/sh\n' > /etc/passwd \
 && printf 'root:x:0:\napp:x:1235:\nextra:x:77:app\naudio:x:29:\n' > /etc/group \
 && echo image > /seed/file && echo deep > /seed/sub/file && chown -R app:app /seed /empty && chmod 2750 /seed \
 && chmod 700 /empty && chmod 640 /seed/file
ENV FROM_IMAGE=image OVERRIDDEN=image UNSET=image
CMD ["main"]
