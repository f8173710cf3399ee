# The broker that internal/dev/clients/run starts for itself; sourced by it. Each start_… sets
# broker, its process, and address; another start takes the same address and data. Millrace sets mqtt and websocket too.

# answers PORT: does anybody listen there?
answers() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

start_millrace() {
	[ -e "$work/millrace" ] || (cd "$root" && go build -o "$work/millrace" ./cmd/millrace) || exit 1
	[ -e "$work/out" ] || mkfifo "$work/out"
	"$work/millrace" serve --data "$work/data" --listen "${address:-127.0.0.1:0}" --mqtt "${mqtt:-127.0.0.1:0}" --mqtt-ws 127.0.0.1:0 --log-level warn >"$work/out" 2>"$work/stderr" &
	broker=$!
	# Its first line of output has the port of AMQP, the last one that of MQTT.
	local lines=$(timeout 30 sed '/^MQTT on /q' "$work/out")
	if [[ ! $lines =~ listening\ on\ ([0-9.:]+) ]]; then
		echo "millrace did not start:" >&2
		cat "$work/stderr" >&2
		exit 1
	fi
	address=${BASH_REMATCH[1]}
	[[ $lines =~ MQTT\ on\ ([0-9.:]+) ]] && mqtt=${BASH_REMATCH[1]}
	[[ $lines =~ ws://[0-9.:]+/ws ]] && websocket=${BASH_REMATCH[0]}
}

# rabbitmq_home prints the folder of the RabbitMQ on the PATH, such as conda-forge's, or else that of Debian's.
rabbitmq_home() {
	local script home
	if script=$(command -v rabbitmq-server); then
		home=$(dirname "$(dirname "$(readlink -f "$script")")")
		compgen -G "$home/plugins/rabbit-[0-9]*" >/dev/null && echo "$home" && return
	fi
	compgen -G '/usr/lib/rabbitmq/lib/rabbitmq_server-*' | sort -V | tail -1 | grep .
}

# RabbitMQ with a name, ports, folders and an epmd of its own, as the black-box tests start it.
start_rabbitmq() {
	local home port=${address##*:}
	home=$(rabbitmq_home) || { echo "rabbitmq-server is not installed; see internal/e2e/doc.go" >&2; exit 1; }
	if [ -z "$port" ]; then
		echo "RabbitMQ $(basename "$home"/plugins/rabbit-[0-9]* .ez | cut -d- -f2-)"
		port=$((20000 + RANDOM % 4000 * 3)) # and the two above it
		while answers $port || answers $((port + 1)) || answers $((port + 2)); do port=$((port + 3)); done
		mkdir "$work/rabbitmq"
		printf 'listeners.tcp.1 = 127.0.0.1:%d\nlog.file.level = warning\n' "$port" >"$work/rabbitmq/rabbitmq.conf"
		echo '[].' >"$work/rabbitmq/enabled_plugins"
		epmd -address 127.0.0.1 -port $((port + 2)) &
		epmd=$!
		until answers $((port + 2)); do kill -0 $epmd || exit 1; done
	fi
	(
		cd "$work/rabbitmq" || exit 1
		export HOME=$PWD RUNNING_UNDER_SYSTEMD=1 RABBITMQ_NODENAME=clients$port@localhost \
			RABBITMQ_DIST_PORT=$((port + 1)) ERL_EPMD_ADDRESS=127.0.0.1 ERL_EPMD_PORT=$((port + 2)) \
			RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS='-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}' \
			RABBITMQ_CONFIG_FILE=$PWD/rabbitmq.conf RABBITMQ_CONF_ENV_FILE=$PWD/none \
			RABBITMQ_ENABLED_PLUGINS_FILE=$PWD/enabled_plugins RABBITMQ_MNESIA_BASE=$PWD/mnesia \
			RABBITMQ_LOG_BASE=$PWD/log RABBITMQ_PID_FILE=$PWD/pid
		exec "$home/sbin/rabbitmq-server"
	) >"$work/stderr" 2>&1 &
	broker=$!
	until answers "$port"; do
		kill -0 $broker 2>/dev/null || { echo "RabbitMQ did not start:" >&2; tail -20 "$work/stderr" >&2; exit 1; }
		sleep 0.2
	done
	address=127.0.0.1:$port
}

stop_broker() {
	kill "$broker" && wait "$broker" || { cat "$work/stderr"; return 1; }
	echo "ended in good order"
}

# finish ends what runs, however the script ends.
finish() {
	if [ -n "$broker$epmd$loops" ]; then
		kill $broker $epmd $loops 2>/dev/null
		wait $broker $epmd $loops
	fi
	rm -rf "$work"
}
