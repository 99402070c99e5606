# PostgreSQL: a primary, and two standbys that follow it by streaming replication. Clients find the
# primary with host=db1,db2,db3 target_session_attrs=read-write. When it is lost, make sure that
# it no longer runs, and make another member the primary: orbctl exec db2/1 -- pg_ctl promote. The
# lost one returns as a standby when it starts again.
name: postgres

x-member: &member
  image: clusters-postgres:1
  build: { context: ., target: postgres }
  command: [--wal_keep_size=1GB]         # a standby that has missed more needs `start-postgres rejoin`
  environment: &environment { POSTGRES_PASSWORD: change-me, MEMBERS: "db1,db2,db3" }
  healthcheck: { test: pg_isready --host 127.0.0.1, interval: 3s, start_period: 10m }

# An automatic rollback would stop the first member while the one that failed is still down.
x-pause: &pause { update_config: { failure_action: pause } }

services:                                # a release changes one after the other: depends_on
  db1:
    <<: *member
    # Remove FOUNDER after the first apply: a db1 without its data could become an empty primary.
    environment: { <<: *environment, FOUNDER: "yes" }
    volumes: ["db1:/var/lib/postgresql/data"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n1] } }
  db2:
    <<: *member
    depends_on: { db1: { condition: service_healthy } }
    volumes: ["db2:/var/lib/postgresql/data"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n2] } }
  db3:
    <<: *member
    depends_on: { db1: { condition: service_healthy }, db2: { condition: service_healthy } }
    volumes: ["db3:/var/lib/postgresql/data"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n3] } }

volumes:
  db1:
  db2:
  db3:
