// Package e2e tests whether the built program keeps its promises. It has only tests.
//
// The tests start brokers with package brokertest and use them from outside. Each file name begins with its subject:
//
//	access_    users, login services, tokens
//	admin_     the HTTP API, operator commands, policies, limits, metrics
//	amqp091_   AMQP 0-9-1 through a stock client
//	bench_     millrace bench, and measurements beside other brokers
//	bridge_    shovels and federation
//	cluster_   several nodes
//	cold_      streams that are larger than the disk
//	compat_    the comparison with RabbitMQ
//	crash_     kills, damaged files, full disks, I/O errors
//	log_       the tools that read, copy and repair a log
//	manual_    the shell examples of the guides
//	mqtt_      MQTT
//	process_   signals, output, file descriptors, idle CPU
//	scale_     memory and time at large sizes
//
// The tests of flags, configuration, printed output and released names are in cmd/millrace.
//
// Protocols, clusters, bridges and backups have tests named TestSmoke…, which `make portable` runs too. To run one test:
//
//	make test PKG=./internal/e2e RUN=TestDeliveryLimit
//
// TestTorture plays broken and hostile clients beside one that must not be affected; -torture.rounds makes it longer.
// TestConvertedACLNeverAllowsMoreThanMosquitto plays random ACL files on both brokers, from -acl.seed; -v prints how often Millrace allowed
// less. A test that needs a missing program, such as Mosquitto, is skipped.
//
// The crash tests use strace to make system calls fail. As root they fill real disks and cut their power: see package smalldisk. Each logs
// how many confirmed messages it has looked for. Flags such as -crash.rounds, -branch.kills and -bridge.faults set their sizes.
//
// TestTenTransfers checks that handovers repeat no job; -transfers.job 5s makes the jobs longer.
//
// The tests of upgrades build the last two releases from the git history.
//
// # Comparing with RabbitMQ
//
// Run this if you add a scenario or change what a client sees. It plays the scenarios of this package and of
// server/internal/frontend/amqp091 on a private RabbitMQ, and prints each difference:
//
//	make test PKG=./internal/e2e RUN=ScenariosOnRabbitMQ SIZE=nightly ARGS=-v
//
// Tests and benchmarks use the rabbitmq-server on the PATH, and otherwise Debian's 3.10. Only the scenarios work with that. To install 4.x:
//
//	micromamba create -y -p ~/rabbitmq -c conda-forge rabbitmq-server
//	export PATH=~/rabbitmq/bin:$PATH
//
// An intended difference needs a row in compat_differences_test.go and in docs/spec/conformance.md. Any other difference fails the run. So does
// a listed one that no longer occurs, unless it is marked "sometimes". The flag -compat.why prints how each one fails.
//
// SIZE=nightly also compares events, the management API, metrics and rabbitmqctl with RabbitMQ 4. The quick size uses the answers of 4.2.5 in
// testdata. Their intended differences are listed beside the tests, and in events.md, http-api.md, metrics.md and rabbitmqctl.md of docs/reference.
// To record the answers again:
//
//	make test PKG=./internal/e2e RUN='AreThoseOfRabbitMQ|AnswersAsRabbitMQ|RabbitmqctlIsAs' SIZE=nightly ARGS=-update
//
// At that size, Debian's Puppet and Ansible modules provision Millrace too. `.ci/run nightly` installs all these programs.
//
// Scenarios that need no process of their own also run on any other broker. Those with policies need MILLRACE_TEST_RABBITMQCTL, the
// command that administers it.
//
//	MILLRACE_TEST_URL=amqp://guest:guest@host:port/ make test PKG='./internal/e2e ./server/internal/frontend/amqp091'
//
// # Bridges with RabbitMQ
//
// Run TestBridgesWithRabbitMQ with SIZE=nightly if you change shovels or federation. It has these subtests:
//
//	faults             through cuts and kills, no bridge loses a message or reorders first arrivals; -bridges.messages sets the size
//	requeue            a shovel keeps order although RabbitMQ notices a cut connection late
//	limit              a destination that is down, full or unroutable does not use up a quorum queue's delivery limit
//	exchanges, queues  federation works with either broker upstream, plain and over TLS
//	ring               three federated brokers each deliver every message once
//	export             RabbitMQ's exported bridges work in Millrace; ARGS=-update saves them in testdata/bridges.json for the quick size
//	manual             the examples of docs/bridges.md work
package e2e
