// Package servertest runs a whole server in a test's process, with ports for AMQP, MQTT and the API on loopback.
//
//	s := servertest.Start(t, server.Config{})
//	s.API(t, "PUT", "queues/%2F/q", map[string]any{"durable": true}, nil)
//	c := s.Connect(t, amqp1test.Options{})
//
// Only tests import it. Package brokertest starts a process instead, which a test can kill.
package servertest
