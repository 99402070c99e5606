# RabbitMQ: three brokers. Quorum queues keep their messages on all of them.
name: rabbitmq

x-member: &member
  image: clusters-rabbitmq:1
  build: { context: ., target: rabbitmq }
  environment: { COOKIE: change-me }
  configs: [{ source: settings, target: /etc/rabbitmq/rabbitmq.conf }]
  healthcheck:
    test: bash -c "</dev/tcp/127.0.0.1/5672"
    interval: 3s
    start_period: 10m

# An automatic rollback would stop the first member while the one that failed is still down.
x-pause: &pause { update_config: { failure_action: pause } }

services:                                # a release changes one after the other: depends_on
  mq1:
    <<: *member
    hostname: mq1
    volumes: ["mq1:/var/lib/rabbitmq"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n1] } }
  mq2:
    <<: *member
    hostname: mq2
    depends_on: { mq1: { condition: service_healthy } }
    volumes: ["mq2:/var/lib/rabbitmq"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n2] } }
  mq3:
    <<: *member
    hostname: mq3
    depends_on: { mq1: { condition: service_healthy }, mq2: { condition: service_healthy } }
    volumes: ["mq3:/var/lib/rabbitmq"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n3] } }

configs:
  settings:
    content: |
      cluster_formation.peer_discovery_backend = classic_config
      cluster_formation.classic_config.nodes.1 = rabbit@mq1
      cluster_formation.classic_config.nodes.2 = rabbit@mq2
      cluster_formation.classic_config.nodes.3 = rabbit@mq3
      cluster_partition_handling = pause_minority
      loopback_users = none

volumes:
  mq1:
  mq2:
  mq3:
