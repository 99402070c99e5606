# MariaDB Galera: three databases with the same data. Each takes reads and writes.
name: galera

x-member: &member
  image: clusters-galera:1
  build: { context: ., target: galera }
  # Members know each other by the addresses of their containers, which `tasks.` leads to.
  command: ["--wsrep-cluster-address=gcomm://tasks.db1,tasks.db2,tasks.db3", "--wsrep-cluster-name=shop"]
  environment: &environment { MARIADB_ROOT_PASSWORD: change-me }
  healthcheck:
    test: mariadb -u root -N -e "SHOW STATUS LIKE 'wsrep_ready'" | grep -q ON
    interval: 3s
    start_period: 10m

# An automatic rollback would stop the first member while the one that failed is still down.
x-pause: &pause { update_config: { failure_action: pause } }

services:                                # a release changes one after the other: depends_on
  db1:
    <<: *member
    # Remove OTHERS after the first apply: a db1 without its data could found an empty cluster.
    environment: { <<: *environment, OTHERS: db2 db3 }
    volumes: ["db1:/var/lib/mysql"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n1] } }
  db2:
    <<: *member
    depends_on: { db1: { condition: service_healthy } }
    volumes: ["db2:/var/lib/mysql"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n2] } }
  db3:
    <<: *member
    depends_on: { db1: { condition: service_healthy }, db2: { condition: service_healthy } }
    volumes: ["db3:/var/lib/mysql"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n3] } }

volumes:
  db1:
  db2:
  db3:
