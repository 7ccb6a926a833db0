FROM debian-base
RUN apt-get install -y --no-install-recommends mariadb-client-core mariadb-server-core && apt-get clean \
    && useradd --system --home-dir /var/lib/mysql mysql
COPY --chmod=755 entrypoint /usr/local/bin/
VOLUME /var/lib/mysql
EXPOSE 3306
ENTRYPOINT ["entrypoint"]
CMD ["mariadbd", "--user=mysql", "--datadir=/var/lib/mysql", "--skip-name-resolve"]
