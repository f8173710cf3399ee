// Package server runs a broker with its listeners, as described by a [Config].
//
//	s, err := server.Open(server.Config{Data: "/var/lib/millrace", Listen: "127.0.0.1:5672"})
//	go s.Serve()
//	...
//	err = s.Shutdown()
//
// Each listener has a goroutine that accepts connections; Serve waits for these. Those of the API and the
// metrics run from Open to the end of Shutdown, to answer probes. Each accepted connection gets a
// goroutine that becomes its reader. Shutdown waits for the connections and for HTTP requests in progress.
//
// A term is a broker with its front ends, API and metrics. A single node has one from Open to Shutdown. A member of a cluster has one
// each time that it leads, and relays its clients to the leader in between. The listeners and the control socket outlive a term.
package server
