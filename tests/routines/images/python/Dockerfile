# The base of the Django project and the quickstart. The servers have no route out, so it brings their packages.
FROM debian-base
RUN apt-get install -y --no-install-recommends curl python3-venv python-is-python3 && apt-get clean \
    && printf '%s\n' '[global]' 'no-index = true' 'find-links = /wheels' > /etc/pip.conf
COPY wheels /wheels
