# A cluster of three nodes. On one machine it survives the loss of a container, but not of that machine.
#
#   export CLUSTER_SECRET=$(millrace cluster secret) MILLRACE_DEFAULT_PASS=secret
#   docker compose -f tools/packaging/container/cluster.yaml up -d
#   docker compose -f tools/packaging/container/cluster.yaml exec mq-1 millrace cluster status
#
# AMQP is on ports 5672 to 5674, MQTT on 1883 to 1885, the management API on 15672 to 15674.
name: millrace-cluster

# The nodes wait for each other by themselves, so none has depends_on. None is read_only: compose could not copy the secret into it.
x-node: &node
  build:
    context: ../../..
    dockerfile: tools/packaging/container/Dockerfile
  environment:
    # A node finds itself in this list by its hostname.
    MILLRACE_MQTT: 0.0.0.0:1883
    MILLRACE_CLUSTER_PEERS: mq-1:5680,mq-2:5680,mq-3:5680
    MILLRACE_CLUSTER_LISTEN: 0.0.0.0:5680
    MILLRACE_CLUSTER_SECRET_FILE: /run/secrets/cluster
    MILLRACE_DEFAULT_USER: ${MILLRACE_DEFAULT_USER:-admin}
    MILLRACE_DEFAULT_PASS: ${MILLRACE_DEFAULT_PASS:?the password of the first user}
    # Passed on if set. Back up to s3://bucket/prefix or to /var/lib/millrace-backup.
    MILLRACE_BACKUP_TO:
    MILLRACE_BACKUP_KEEP:
    MILLRACE_BACKUP_UNCONDITIONAL:
    MILLRACE_BACKUP_SSE:
    MILLRACE_BACKUP_SSE_KMS_KEY:
    AWS_ENDPOINT_URL:
    AWS_REGION:
    AWS_ACCESS_KEY_ID:
    AWS_SECRET_ACCESS_KEY:
    AWS_SESSION_TOKEN:
  secrets: [cluster]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Publishers are blocked above 60% of this; see --memory-limit.
  mem_limit: 2g
  stop_grace_period: 2m
  restart: unless-stopped

services:
  mq-1:
    <<: *node
    hostname: mq-1
    # If all volumes are empty, this node restores the backup, and the others copy from it. With MILLRACE_BACKUP_TO, run this once
    # before the very first start: docker compose -f cluster.yaml run --rm mq-1 target init TARGET
    command: [sh, -c, restore-if-needed.sh mq-2 mq-3 && exec millrace serve]
    ports: ["127.0.0.1:5672:5672", "127.0.0.1:1883:1883", "127.0.0.1:15672:15672"]
    volumes: ["mq-1:/var/lib/millrace", "backup:/var/lib/millrace-backup"]
  mq-2:
    <<: *node
    hostname: mq-2
    ports: ["127.0.0.1:5673:5672", "127.0.0.1:1884:1883", "127.0.0.1:15673:15672"]
    volumes: ["mq-2:/var/lib/millrace", "backup:/var/lib/millrace-backup"]
  mq-3:
    <<: *node
    hostname: mq-3
    ports: ["127.0.0.1:5674:5672", "127.0.0.1:1885:1883", "127.0.0.1:15674:15672"]
    volumes: ["mq-3:/var/lib/millrace", "backup:/var/lib/millrace-backup"]

secrets:
  cluster:
    environment: CLUSTER_SECRET

volumes:
  backup:
  mq-1:
  mq-2:
  mq-3:
