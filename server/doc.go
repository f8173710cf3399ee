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
// This package owns the configuration, the ports, TLS and the probes. It passes each client and request to package internal/role, which
// runs the brokers of a single node or of a cluster's member.
package server
