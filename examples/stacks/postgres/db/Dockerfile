FROM debian-base
# Debian's package creates a database when it is installed. This image creates it in the volume, on the first start.
RUN mkdir /etc/postgresql-common && echo "create_main_cluster = false" > /etc/postgresql-common/createcluster.conf \
    && apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-confold postgresql \
    && rm -rf /var/cache/apt/archives/*.deb \
    && mkdir -p /var/lib/postgresql/data && chown postgres: /var/lib/postgresql/data
COPY --chmod=755 start query /usr/local/bin/
ENV PGDATA=/var/lib/postgresql/data/pgdata
USER postgres
VOLUME /var/lib/postgresql/data
STOPSIGNAL SIGINT
EXPOSE 5432
CMD ["start"]
