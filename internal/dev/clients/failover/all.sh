# Clients that go through changes of leader together, on a cluster of their own; sourced by internal/dev/clients/run. See doc.go.

failover=$here/failover
failover_clients=()

# failover_client NEEDED PACKAGE amqp|mqtt NAME COMMAND...
failover_client() {
	if $1; then
		failover_clients+=("-$3" "$4=$(printf '%q ' "${@:5}")")
	else
		missing "changes of leader: $4" "$2"
	fi
}

failover_all() (
	cd "$root" && go build -o "$work/failover_golang" ./internal/dev/clients/failover/golang || return 1
	go test -c -o "$work/failover.test" ./internal/dev/clients/failover || return 1
	if have_java_client; then javac -cp "$jars" -d "$work" "$failover/Failover.java" || return 1; fi
	"$work/failover.test" -test.run ChangesOfLeader -test.timeout 15m "${failover_clients[@]}" | grep -vx PASS
)

if [ "$kind" = millrace ] && [ -n "$broker" ]; then
	failover_client true "" amqp amqp091-go "$work/failover_golang"
	failover_client have_pika "Debian's python3-pika" amqp pika "$python" "$failover/pika_failover.py"
	failover_client have_java_client "Debian's librabbitmq-client-java" amqp "amqp-client (Java)" java -cp "$work:$jars" Failover
	failover_client have_amqplib "npm's amqplib" amqp amqplib node "$failover/amqplib_failover.js"
	for version in 3.1.1 5.0; do
		failover_client have_paho "Debian's python3-paho-mqtt" mqtt "Paho $version" "$python" "$failover/paho_failover.py" $version
	done
	check "changes of leader" failover_all
else
	skip "changes of leader" "only a cluster of Millrace is started"
fi
