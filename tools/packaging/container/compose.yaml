# Millrace with Prometheus and Grafana:
#
#   MILLRACE_DEFAULT_PASS=secret docker compose -f tools/packaging/container/compose.yaml up
#
# AMQP is on port 5672, the management API on 15672, Grafana with Millrace's dashboards on http://127.0.0.1:3000.
name: millrace

services:
  millrace:
    build:
      context: ../../..
      dockerfile: tools/packaging/container/Dockerfile
    image: millrace:0.3.0
    # With MILLRACE_BACKUP_TO, an empty volume is first filled from the backup. A target without a backup may just be unmounted, so the
    # container fails until you have run this once: docker compose run --rm millrace target init TARGET
    command: [sh, -c, restore-if-needed.sh && exec millrace serve]
    environment:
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
    ports:
      - "127.0.0.1:5672:5672"
      - "127.0.0.1:15672:15672"
    volumes:
      - data:/var/lib/millrace
      - backup:/var/lib/millrace-backup
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # Publishers are blocked above 60% of this; see --memory-limit.
    mem_limit: 2g
    stop_grace_period: 2m
    restart: unless-stopped

  prometheus:
    image: prom/prometheus:v3.5.0
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../../../docs/monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus
    ports:
      - "127.0.0.1:9090:9090"
    depends_on: [millrace]
    restart: unless-stopped

  grafana:
    image: grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true" # viewing needs no login; editing does
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /dashboards/overview.json
    volumes:
      - ./grafana/datasource.yml:/etc/grafana/provisioning/datasources/millrace.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/millrace.yml:ro
      - ../../../docs/monitoring:/dashboards:ro
      - grafana:/var/lib/grafana
    ports:
      - "127.0.0.1:3000:3000"
    depends_on: [prometheus]
    restart: unless-stopped

volumes:
  backup:
  data:
  prometheus:
  grafana:
