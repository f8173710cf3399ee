// Package brokertest starts millrace processes for black-box tests and talks to them as a user would: over TCP with a
// stock client, and through flags, signals, exit codes and the data folder.
//
// It builds the binary once for each test process, with the race detector if the tests have it. `make test` passes
// it bin/millrace instead. A package that starts brokers calls [Main] from its TestMain.
//
//	b := brokertest.Start(t, t.TempDir())
//	c := b.Connect(t)
//	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
//	c.Send("", q, "hello")
//	c.WantBodies(q, "hello")
//
// When a test ends, its brokers are stopped and their logs verified. An unclean stop, a panic or a data race fails the test.
//
// [StartCluster] starts three nodes, each of which is also a [Broker]:
//
//	cluster := brokertest.StartCluster(t)
//	old := cluster.Leader(t)
//	old.Kill()
//	c := cluster.Follower(t).Connect(t)
//	old.Start(t)
//	cluster.AwaitReady(t)
//
// A busy machine can cause an election at any moment, so never assert that there was none. [NewCluster] lets a test configure the nodes
// before it starts them.
//
// A test of a bridge starts each end as a [Site], and puts a [Proxy] between them to stall or cut connections.
//
// Call t.Parallel, and use [Shared] unless the test needs flags or a process of its own. Wait for an event, or poll with [Eventually].
// Use [LetRealTimePass] only if the time itself is under test. With -short, tests that start a process are skipped.
//
// If MILLRACE_TEST_URL is set, [New] and [Shared] return the broker at that URL, such as a RabbitMQ, and tests that
// call [NeedsProcess] are skipped.
//
// Only tests import this package. Package proc starts and watches the processes, and apitest calls their API. Package server/rig
// runs brokers in the test's own process.
package brokertest
