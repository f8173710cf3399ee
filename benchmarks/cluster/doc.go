// Command cluster measures a cluster of three nodes on this machine: throughput beside a single node and RabbitMQ's quorum queues,
// serial time, fail-over time, catching up, elections under load, and idle CPU time. It also measures how groups spread the work over 3, 5
// and 7 nodes, and shards over 3, 6 and 9. It prints Markdown tables, and each target as met or missed.
//
//	make bench-cluster ARGS="-only failover -failovers 20"
//
// The part "rolling" restarts each node behind haproxy, under the pika and Paho programs of rolling_clients.py. It counts lost messages and
// bindings, repeated jobs and disconnects, beside RabbitMQ 4. It needs the packages haproxy, python3-pika and python3-paho-mqtt.
//
// benchmarks/README.md describes the method. The exit code is 1 if a target was missed, and 2 if a measurement failed.
//
// Each broker process has a goroutine that waits for it to exit. The catch-up part runs its load in one more, and the groups part in two
// for each virtual host.
package main
