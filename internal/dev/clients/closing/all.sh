# How connections end, for each client; sourced by internal/dev/clients/run. A program
# closes a hundred times in the midst of traffic; a close has to return in time,
# without an error, an exception or an error event. Then come programs that depend
# on the order of answers, and those that are there while the broker is restarted.

closing=$here/closing
names=() started=()

# begin NAME COMMAND...: runs beside up to three others; collect reports them in this order.
begin() {
	local id=${#names[@]} name=$1 pid running=()
	shift
	names+=("$name")
	for pid in "${started[@]}"; do kill -0 "$pid" 2>/dev/null && running+=("$pid"); done
	if [ ${#running[@]} -ge 4 ]; then wait -n "${running[@]}"; fi
	if [ "$(type -t "$1")" != function ]; then set -- timeout 120 "$@"; fi
	{
		"$@" >"$work/begun$id" 2>&1
		echo $? >"$work/code$id"
	} &
	started+=($!)
}

collect() {
	local id
	wait "${started[@]}" 2>/dev/null # some have been waited for
	for id in "${!names[@]}"; do report "${names[id]}" "$(cat "$work/code$id")" "$work/begun$id"; done
	rm -f "$work"/begun* "$work"/code*
	names=() started=()
}

# begin_client NEEDED PACKAGE NAME COMMAND...
begin_client() {
	local needed=$1 package=$2 name=$3
	shift 3
	if $needed; then begin "$name" "$@"; else missing "$name" "$package"; fi
}

closings() { begin_client "$1" "$2" "closing: $3" "${@:4}"; }

# go_closings NAME MODULE@VERSION FILE...: builds a program in a module of its own, since
# go.mod has one version of one library, and runs it.
go_closings() {
	local name=$1 module=$2
	shift 2
	mkdir "$work/$name" && cd "$work/$name" && cp "${@/#/$closing/golang/}" . && go mod init clients 2>/dev/null || return 1
	case $module in
	*/amqp091-go@* | */streadway/amqp@*) go mod edit -replace "github.com/rabbitmq/amqp091-go=$module" ;;
	*) go mod edit -require "$module" ;;
	esac
	[ "$install" = true ] || export GOPROXY=off GOSUMDB=off
	go list -mod=mod -deps "$@" >/dev/null || return 77
	go build -mod=mod -o program "$@" && timeout 120 ./program "$url/" closings
}
c_program() {
	gcc -Wall -Werror -o "$work/$1" "$closing/$1.c" -lrabbitmq && timeout 120 "$work/$1" "$host" "$port"
}
java_closings() {
	javac -cp "$jars" -d "$work" "$closing/Closings.java" && timeout 120 java -cp "$work:$jars" Closings "$url"
}

# Erlang's client comes with RabbitMQ.
ERL_LIBS=$(home=$(rabbitmq_home) && echo "$home/plugins")
export ERL_LIBS
have_erlang_client() { command -v escript >/dev/null && [ -n "$ERL_LIBS" ]; }

if [ $busy = true ]; then
	for _ in $(seq "$(nproc)"); do
		while :; do :; done &
		loops+=" $!"
	done
fi

(cd "$root" && go build -o "$work/golang" ./internal/dev/clients/closing/golang) || exit 1
begin "closing: amqp091-go of go.mod" "$work/golang" "$url/" closings
begin "closing: amqp091-go 1.10" go_closings amqp091-go github.com/rabbitmq/amqp091-go@v1.10.0 main.go closings.go order.go
begin "closing: streadway/amqp 1.0" go_closings streadway github.com/streadway/amqp@v1.0.0 main.go closings.go order.go
begin "closing: watermill-amqp 3.0" go_closings watermill github.com/ThreeDotsLabs/watermill-amqp/v3@v3.0.2 watermill.go
for package in "${npm_packages[@]}"; do
	package=$(npm_name "$package")
	case $package in
	amqplib*) program=amqplib.js ;;
	amqp-ts) program=amqp_ts.js ;;
	*) program=cloudamqp.js ;;
	esac
	closings "have_npm $package" "npm's $package" "$package" node "$closing/$program" "$url" "$package"
done
closings have_pika "Debian's python3-pika" pika "$python" "$closing/pika_closings.py" "$url"
closings have_kombu "Debian's python3-kombu" "kombu, py-amqp" "$python" "$closing/kombu_closings.py" "$url"
closings have_bunny "Debian's ruby-bunny" bunny ruby "$closing/bunny.rb" "$url"
closings have_php_amqplib "Debian's php-amqplib" php-amqplib php "$closing/php_amqplib.php" "$url"
closings have_amqp_tools "Debian's amqp-tools" amqp-tools bash "$closing/amqp_tools.sh" "$url"
closings have_librabbitmq "Debian's librabbitmq-dev" librabbitmq c_program librabbitmq
closings have_java_client "Debian's librabbitmq-client-java" "amqp-client (Java)" java_closings
closings have_erlang_client "RabbitMQ" "amqp_client (Erlang)" escript "$closing/erlang.escript" "$host" "$port" closings
collect
kill $loops 2>/dev/null
loops=

# Newer versions of amqp091-go give up after a while where older ones hang for ever.
for program in "$work/golang" "$work/amqp091-go/program"; do
	[ -e "$program" ] || continue
	check "deleting a queue that the channel consumes (Go)" timeout 60 "$program" "$url/" cancels
	check "reading confirms after the next answer (Go)" timeout 60 "$program" "$url/" confirms
done
client have_amqplib "npm's amqplib" "many channels at once (amqplib)" node "$closing/channels.js" "$url"

# Programs that are there while the broker is stopped and started again. The first line that
# each prints tells that it is ready for that.
if [ -z "$broker" ]; then
	skip "a stop and a start" "only a broker of its own is stopped"
else
	begin_client have_librabbitmq "Debian's librabbitmq-dev" "a program that never reads (librabbitmq)" c_program never_reads
	begin_client have_amqplib "npm's amqplib" "idle connections (amqplib)" node "$closing/idle.js" "$url"
	begin_client have_erlang_client "RabbitMQ" "idle connections (Erlang)" escript "$closing/erlang.escript" "$host" "$port" idle
	for id in "${!names[@]}"; do
		until [ -s "$work/begun$id" ] || [ -e "$work/code$id" ]; do sleep 0.1; done
	done
	check "the broker, stopped beside them" stop_broker
	start_$kind
	collect
fi
