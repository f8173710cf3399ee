// Package e2e tests whether the built program keeps its promises. It has only tests.
//
// The tests start brokers with package brokertest and use them from outside. Each file name begins with its subject:
//
//	access_    users, login services, tokens
//	admin_     the HTTP API, operator commands, policies, limits, metrics
//	amqp091_   AMQP 0-9-1 through a stock client
//	bench_     millrace bench, and measurements beside other brokers
//	bridge_    shovels and federation
//	compat_    the comparison with RabbitMQ
//	crash_     kills, damaged files, full disks, I/O errors
//	log_       the tools that read, copy and repair a log
//	mqtt_      MQTT
//	process_   signals, output, file descriptors, idle CPU
//	scale_     memory and time at large sizes
//
// Tests named TestSmoke… take one path through each protocol; make test runs only those.
//
// Go's test cache cannot see the binary, so pass -count=1:
//
//	go test -count=1 ./internal/e2e -run TestDeliveryLimit
package e2e
