# The images of these examples, one target each. BASE may have the packages already:
# deploy/debian-images.sh makes such a base where there is no registry.
ARG BASE=debian:12

FROM ${BASE} AS packages
COPY packages /tmp/packages
RUN xargs dpkg --status </tmp/packages >/dev/null 2>&1 || { \
      mkdir -p /etc/postgresql-common && \
      echo "create_main_cluster = false" >/etc/postgresql-common/createcluster.conf && \
      apt-get update && \
      DEBIAN_FRONTEND=noninteractive xargs apt-get install -y --no-install-recommends </tmp/packages && \
      rm -rf /var/lib/apt/lists/*; }

FROM packages AS galera
COPY bin/start-mariadb bin/may-join /usr/local/bin/
# MariaDB looks for this script in /usr/bin first.
RUN dpkg-divert --local --rename --add /usr/bin/wsrep_sst_rsync
COPY bin/wsrep_sst_rsync /usr/bin/
RUN rm -rf /var/lib/mysql && install -d -o mysql -g mysql /var/lib/mysql /run/mysqld
VOLUME /var/lib/mysql
EXPOSE 3306 4444 4567 4568
USER mysql
ENTRYPOINT ["start-mariadb"]

FROM packages AS rabbitmq
COPY bin/start-rabbitmq bin/mail /usr/local/bin/
RUN rm -rf /var/lib/rabbitmq && install -d -o rabbitmq -g rabbitmq /var/lib/rabbitmq
VOLUME /var/lib/rabbitmq
EXPOSE 4369 5672 25672
USER rabbitmq
ENTRYPOINT ["start-rabbitmq"]

FROM packages AS redis
COPY bin/start-redis bin/start-sentinel /usr/local/bin/
RUN install -d -o redis -g redis /data
VOLUME /data
WORKDIR /data
EXPOSE 6379 26379
USER redis

FROM packages AS postgres
COPY bin/start-postgres /usr/local/bin/
RUN install -d -o postgres -g postgres /run/postgresql && \
    install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=/var/lib/postgresql/data/main
VOLUME /var/lib/postgresql/data
EXPOSE 5432
USER postgres
# Ends sessions and writes a checkpoint; SIGTERM would wait until every client has left.
STOPSIGNAL SIGINT
ENTRYPOINT ["start-postgres"]
