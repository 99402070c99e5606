# Redis with Sentinel: when the master fails, the Sentinels choose another one. Clients ask
# sentinel1, sentinel2 or sentinel3 at port 26379 for the master of "shop".
name: redis

x-redis: &redis
  image: clusters-redis:1
  build: { context: ., target: redis }
  healthcheck: { test: "redis-cli ping | grep -q PONG", interval: 3s, start_period: 10m }

x-sentinel: &sentinel
  image: clusters-redis:1
  command: start-sentinel /sentinel.conf
  configs: [{ source: sentinel, target: /sentinel.conf }]

# An automatic rollback would stop the first member while the one that failed is still down.
x-pause: &pause { update_config: { failure_action: pause } }

services:                                # a release changes one after the other: depends_on
  redis1:
    <<: *redis
    command: start-redis --protected-mode no --appendonly yes --replica-announce-ip redis1
    environment: { OTHERS: redis2 redis3 }
    volumes: ["redis1:/data"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n1] } }
  redis2:
    <<: *redis
    command: start-redis --protected-mode no --appendonly yes --replica-announce-ip redis2
    environment: { FOLLOWS: redis1 }
    depends_on: { redis1: { condition: service_healthy } }
    volumes: ["redis2:/data"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n2] } }
  redis3:
    <<: *redis
    command: start-redis --protected-mode no --appendonly yes --replica-announce-ip redis3
    environment: { FOLLOWS: redis1 }
    depends_on: { redis1: { condition: service_healthy }, redis2: { condition: service_healthy } }
    volumes: ["redis3:/data"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n3] } }
  sentinel1:
    <<: *sentinel
    depends_on: [redis3]
    volumes: ["sentinel1:/data"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n1] } }
  sentinel2:
    <<: *sentinel
    depends_on: [sentinel1]
    volumes: ["sentinel2:/data"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n2] } }
  sentinel3:
    <<: *sentinel
    depends_on: [sentinel1, sentinel2]
    volumes: ["sentinel3:/data"]
    deploy: { <<: *pause, placement: { constraints: [node.hostname == n3] } }

configs:
  sentinel:
    content: |
      port 26379
      protected-mode no
      sentinel resolve-hostnames yes
      sentinel announce-hostnames yes
      sentinel monitor shop redis1 6379 2
      sentinel down-after-milliseconds shop 5000
      sentinel failover-timeout shop 20000

volumes:
  redis1:
  redis2:
  redis3:
  sentinel1:
  sentinel2:
  sentinel3:
