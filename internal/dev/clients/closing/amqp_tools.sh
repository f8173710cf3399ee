#!/usr/bin/env bash
# A hundred runs of amqp-publish, each of which closes as soon as it has written: amqp_tools.sh URL
set -euo pipefail
url=$1
queue=clients.closing.amqp-tools

amqp-declare-queue -u "$url" -q $queue >/dev/null
for turn in $(seq 100); do
	seq 20 | timeout 10 amqp-publish -u "$url" -r $queue -l || { echo "closing $turn: exit code $?" >&2; exit 1; }
done
count=$(amqp-delete-queue -u "$url" -q $queue)
[ "$count" = 2000 ] || { echo "the queue has $count messages, want 2000" >&2; exit 1; }
echo "100 programs of 20 publishes and a close, and each message arrived"
