// Package bridge runs shovels and federation links. It decides when a link runs and what it may connect to; package forward moves the
// messages, and package spec reads the parameters.
//
//	s := bridge.New(bridge.Config{Broker: b, Serve: serve, Planners: []bridge.Planner{bridge.PlanShovels}, Logger: logger})
//	s.Start()
//	defer s.Stop(ctx)
//
// A bridge is a client. Its end in this broker is an ordinary connection over a socket pair, logged in as the user who set the parameter.
// So permissions, limits, alarms and events apply to it with no code of their own.
//
// A message that a destination will never take is the exception. The broker itself stores it, and only then does the bridge
// ack it: see aside.go.
//
// A link prepares its source before it reaches for its destination, and [Supervisor.AwaitSources] lets a change of settings wait for that.
//
// Between Millrace ends a link forwards each message once: see [Attempt.ExactlyOnce] and package numbering.
//
// The [Supervisor] has one goroutine, which sleeps until parameters change, or the topology of a virtual host that federates. It then asks
// its planners which links should run. Each link has a goroutine that makes one [Attempt] after the other. A supervisor belongs to a term,
// so in a cluster only the leader has one. After a restore it waits for an operator: see pause.go.
package bridge
