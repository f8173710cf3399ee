// Command chaos checks that a cluster keeps its promises under faults. `make chaos` runs it, and CONTRIBUTING.md lists its faults and checks.
//
// It starts several broker processes, each in a network namespace and on a small disk of its own, and keeps them under a steady load. A
// round injects one fault and heals it. It then waits until all replicas have caught up, and until every publisher's next
// message has been confirmed and delivered. Queues deliver in order, so an older confirmed message that is still missing then is lost.
// No check depends on speed, except that each wait ends after -timeout.
//
// After the last round the clients leave, and package conservation accounts for the messages that are still queued or parked.
//
// With several groups, each has a virtual host with the same queues and clients, and a round aims its fault at the voters of one group.
//
// The first violation ends the run with exit code 1, and keeps the nodes' logs and data folders.
//
// The command starts itself again in new network and mount namespaces. These have no names, so the kernel removes them with the last
// process, and the machine's own network is never touched. Without root the nodes run on loopback, and faults that need more are skipped.
//
// One goroutine plays the rounds and owns the nodes. Each client has a goroutine, and so has each broker process, which reads its log.
package main
