# The base of the Django project. The servers have no route out, so it brings what that Dockerfile downloads.
FROM debian-base
RUN apt-get install -y --no-install-recommends curl python3-venv && apt-get clean \
    && printf '%s\n' '[global]' 'no-index = true' 'find-links = /wheels' > /etc/pip.conf
COPY wheels /wheels
