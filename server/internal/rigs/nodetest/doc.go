// Package nodetest runs nodes and clusters in the test's own process, for the tests of server and role. Unlike servertest, it leaves
// the choice of listeners to the test. Each node serves in a goroutine that the test's cleanup waits for.
//
//	all := nodetest.NewNodes(t, server.Config{}).Start(t)
//	leader, follower, term := all.Await(t)
package nodetest
