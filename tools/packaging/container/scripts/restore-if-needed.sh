#!/bin/sh
# Fills an empty volume from the continuous backup in MILLRACE_BACKUP_TO. Run it before every start of the broker.
# Before the very first start, run 'millrace target init' on the target: an empty one may just be unmounted.
#
# In a cluster, run it on one node only, with the host names of the others as arguments. While one of those is ready, the cluster has newer
# data than the backup, and this node copies that when it joins.
[ -n "$MILLRACE_BACKUP_TO" ] || exit 0
for peer; do
  # The image's wget crashes if it gets -T.
  if timeout 3 wget -q -Y off -O /dev/null "http://$peer:15692/health/ready" 2>/dev/null; then
    echo "the cluster is running on $peer; nothing was restored"
    exit 0
  fi
done
exec millrace restore --if-needed ${MILLRACE_BACKUP_KEY_FILE:+--key-file "$MILLRACE_BACKUP_KEY_FILE"} -- "$MILLRACE_BACKUP_TO"
