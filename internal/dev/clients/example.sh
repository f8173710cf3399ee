#!/usr/bin/env bash
# Runs an example of the manual as a reader would: example.sh URL PAGE LANGUAGE COMMAND...
# The page's first block in that language, with the URL in it, becomes a file that COMMAND runs.
set -euo pipefail
url=$1 page=$2 language=$3
shift 3
program=$(mktemp --suffix ".$language")
trap 'rm -f "$program"' EXIT
awk -v language="$language" '/^```/ { if (inside) exit; inside = $0 == "```" language; next } inside' "$page" |
	sed "s|amqp://guest:guest@127.0.0.1:5672|$url|" >"$program"
[ -s "$program" ] || { echo "$page has no example in $language"; exit 1; }
output=$("$@" "$program")
grep -q '^from ' <<<"$output" || { echo "the message did not come back: $output"; exit 1; }
echo "$output" | tail -1
