#!/usr/bin/env bash
# A round with Mosquitto's command line tools: mosquitto_tools.sh HOST PORT
set -euo pipefail
at=(-h "$1" -p "$2")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
count=20

# fail MESSAGE
fail() { echo "$1" >&2; exit 1; }

# same FILE WANT WHAT
same() { [ "$(cat "$1")" = "$2" ] || fail "$3: got '$(cat "$1")', want '$2'"; }

total=0
for version in mqttv31 mqttv311 mqttv5; do
	for qos in 0 1 2; do
		topic=clients/$version/$qos
		# What is retained tells the subscriber's output that it has subscribed.
		mosquitto_pub "${at[@]}" -V $version -q 1 -r -t "$topic/ready" -m ready
		mkfifo "$work/out"
		timeout 30 mosquitto_sub "${at[@]}" -V $version -q $qos -t "$topic/#" -C $((count + 1)) >"$work/out" &
		subscriber=$!
		exec 3<"$work/out"
		read -r line <&3
		[ "$line" = ready ] || fail "$version, QoS $qos: got '$line', want the retained message"
		seq 1 $count | mosquitto_pub "${at[@]}" -V $version -q $qos -t "$topic/lines" -l
		cat <&3 >"$work/got"
		wait $subscriber || fail "$version, QoS $qos: mosquitto_sub did not get all messages"
		same "$work/got" "$(seq 1 $count)" "$version, QoS $qos"
		mosquitto_pub "${at[@]}" -V $version -q 1 -r -n -t "$topic/ready"
		rm "$work/out"
		total=$((total + count + 1))
	done

	# A session whose client is away
	away=("${at[@]}" -V $version -i "clients-$version" -q 1 -t "clients/$version/away")
	lasting=(-c)
	[ $version != mqttv5 ] || lasting+=(-x 600)
	mosquitto_sub "${away[@]}" "${lasting[@]}" -E
	seq 1 $count | mosquitto_pub "${at[@]}" -V $version -q 2 -t "clients/$version/away" -l
	timeout 30 mosquitto_sub "${away[@]}" "${lasting[@]}" -C $count >"$work/got" || fail "$version: the session has lost messages"
	same "$work/got" "$(seq 1 $count)" "$version, a session whose client was away"
	mosquitto_sub "${away[@]}" -E # cleans up
	total=$((total + count))
done
echo "$total messages with MQTT 3.1, 3.1.1 and 5.0: QoS 0, 1 and 2, retained, and for a client that was away"
