# The clients of AMQP 1.0; sourced by internal/dev/clients/run. Each program takes the broker's URL and its MQTT address. It runs a work queue,
# pub/sub, RPC, filters and closes during traffic: first alone, and then with peers that speak AMQP 0-9-1 and MQTT.

amqp1=$here/amqp1

# The Go clients are not our dependencies, so they are built in a module of their own.
amqp1_golang() (
	cp -r "$amqp1/golang" "$work/amqp1" && cd "$work/amqp1" && go mod init clients 2>/dev/null || return 1
	go mod edit -require github.com/Azure/go-amqp@v1.7.0 -require github.com/rabbitmq/rabbitmq-amqp-go-client@v1.0.0 \
		-require github.com/eclipse/paho.golang@v0.23.0 -require github.com/rabbitmq/amqp091-go@v1.10.0
	[ "$install" = true ] || export GOPROXY=off GOSUMDB=off
	go list -mod=mod -deps ./*.go >/dev/null || return 77
	go build -mod=mod -o program ./*.go
)

have_amqp1_python() { have_proton && have_paho; }
have_amqp1_node() { have_npm rhea && have_npm mqtt && have_amqplib; }

if [ -n "$mqtt" ]; then
	begin_client have_amqp1_python "Debian's python3-qpid-proton" "Qpid Proton (Python, AMQP 1.0)" "$python" "$amqp1/proton_client.py" "$url" "$mqtt"
	begin_client have_amqp1_node "npm's rhea" "rhea (JavaScript, AMQP 1.0)" node "$amqp1/rhea_client.js" "$url" "$mqtt"
	amqp1_golang >"$work/amqp1.log" 2>&1
	built=$?
	for name in go-amqp rabbitmq-amqp-go-client; do
		if [ $built = 0 ]; then
			begin "$name (Go, AMQP 1.0)" "$work/amqp1/program" $name "$url" "$mqtt"
		else
			report "$name (Go, AMQP 1.0)" $built "$work/amqp1.log"
		fi
	done
	collect
	client have_proton "Debian's python3-qpid-proton" "the example for AMQP 1.0" \
		bash "$here/example.sh" "$url" "$root/docs/protocols.md" python "$python"
else
	skip "AMQP 1.0" "these clients need a Millrace of this script's own"
fi
