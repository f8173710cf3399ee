//go:build linux

// Command chaos checks that a cluster keeps its promises under faults. Run it if you change replication, or how a node changes its role.
//
//	make chaos CHAOS=1h
//	make chaos CHAOS=1m ARGS="-nodes 5 -groups 4 -fault 'power cut' -seed 7"
//	make chaos ARGS="-fault 'DNS|large packets|refused|slow syncs|bit rot'"
//
// ARGS=-help lists the flags. A seed repeats the faults, but timing and elections still vary.
//
// It starts several broker processes, each in a network namespace and on a small disk of its own, and keeps them under a steady load. A
// round injects one fault and heals it. It then waits until all replicas have caught up, and until every publisher's next
// message has been confirmed and delivered. Queues deliver in order, so an older confirmed message that is still missing then is lost.
// Each wait ends after -timeout. Only the check of availability has a shorter limit, and it leaves out the time in which the machine is
// starved of CPU, disk or memory. The report says how much time that was.
//
// The load, in load.go, uses AMQP 0-9-1, AMQP 1.0, MQTT, the stream protocol and shovels on all nodes.
// The faults are the rows of faults.go: signals, partitions,
// failing DNS, filtered packets, slow and failing disks, bit rot, clock jumps and changes of members.
// Each has its turn before any is repeated, and none destroys data on more than one node.
//
// Half of the time goes to three nodes with one group, and half to five nodes with four. There each group has a virtual host with the same
// queues and clients, a fifth host moves between groups, and a sixth has three shards. A round aims its fault at the voters of one group.
//
// # Checks
//
// The first violation ends the run with exit code 1. It keeps the logs, the goroutine stacks and the data folders.
//
//   - Always: no client gets a message of another or a deleted virtual host. First deliveries keep each publisher's order, except that a
//     damaged message waits for the next leader. At most one delivery of a message lacks the redelivered flag. QoS 2 and shovels duplicate
//     nothing. A stream offset names one message. No node panics or exits unexpectedly.
//   - During a fault: a node without a majority confirms nothing.
//   - Availability, during and after a fault: each group with a sound majority serves its load and a new client within 10 s. Within another
//     10 s, each node serves a new client or fails /health/ready.
//   - After each round: each group has three voters, spread evenly. Every client is served. Nothing confirmed is lost or has expired early.
//     Transactions are atomic. Committed records are equal on all replicas, and no undamaged node has set its log aside.
//   - At the end: package conservation accounts for every message. Leaders are spread evenly, no node keeps the log of a replica that has
//     moved away, and `millrace log verify` passes on every replica.
//
// `make backups` runs it with a continuous backup. With -backup that goes to a store of package seaweed, whose outages join the faults.
// With -backup-folder it goes to a folder, which is emptied, swapped and unmounted. The target is then absent: `millrace attention` must
// say so, and the folder must stay empty until the disk is mounted again or the rig runs `millrace target init`. After each round the
// publishers pause until `millrace status` says "up to date", and a restore must then have every record. At the end all data folders are
// deleted, and the backup must restore each group with the digest that it had. That in the store must also pass `millrace restore --verify`.
//
//	make chaos CHAOS=2m ARGS="-backup-folder -fault target"
//
// `make chaos-control` tests the checks. It builds a broker that confirms after the leader's own sync, and succeeds only if that broker is
// caught. This change and the shifted clock are a build overlay, in build.go; the ordinary binary has neither.
//
// # Isolation
//
// The command starts itself again in new network and mount namespaces. These have no names, so the kernel removes them with the last
// process, and the machine's own network, resolver and clock are never changed. It needs root, iproute2, nftables, strace and loop devices.
// A fault that the machine cannot do fails the run. With -loopback or -binary, such faults are skipped and named.
//
// One goroutine plays the rounds and owns the nodes. Each client has a goroutine, and others read each broker's log and await its exit.
// The name server and the stopwatch have one each.
package main
