// Package proc starts and watches the processes of tests and developer programs: Millrace nodes, clusters and a private RabbitMQ.
//
// It returns errors, so that the chaos command and the benchmarks can use it. Package brokertest wraps it for tests.
//
//	var ports proc.Ports
//	defer ports.Release()
//	cluster, err := proc.NewCluster("bin/millrace", dir, 3, &ports)
//	defer cluster.Kill()
//	err = cluster.Start()
//	leader, err := cluster.AwaitReady(ctx)
//
// It uses a broker as an operator does, through flags, signals and the management API, so it also runs older releases.
// `millrace bench` starts its brokers with package contender instead, because the released program contains no test code.
//
// Each [Process] has a goroutine that waits for its exit. The kernel kills the process if its parent ends first.
package proc
