// Package rig starts a whole broker or cluster for a test, and stops it when the test ends.
//
//	s := rig.Start(t, rig.Options{})
//	s.API().Call(t, "PUT", "/api/queues/%2F/q", map[string]any{"durable": true}, nil)
//	conn, ch := s.Connect()
//
// A server gets an empty data folder, small segments, and loopback ports for AMQP, MQTT, STOMP, streams and HTTP, unless its
// [server.Config] says otherwise. The [Options] choose how it runs:
//
//	leader, follower, term := rig.Start(t, rig.Options{Nodes: 3}).Cluster.Await(t)
//	rig.Start(t, rig.Options{Process: true}).Running.Kill()
//	synctest.Test(t, func(t *testing.T) { pipe := rig.Start(t, rig.Options{FakeTime: true}).Dial(t) })
//
// Each server in the test's process serves in a goroutine, for which [Server.Shutdown] waits.
//
// Only tests import this package. It lies outside server/internal so that the tests of the commands and the benchmarks can use it.
// Black-box tests must not link the server, so they use package brokertest directly, which also runs clusters of processes. Packages
// coretest and simtest run brokers without front ends.
package rig
