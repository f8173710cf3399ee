// Package topology validates and makes changes to exchanges, queues, bindings, policies, users, permissions and virtual
// hosts, including those from definitions files. It checks a request, appends the change to the log, and has package
// state apply it. It knows nothing of connections or deliveries.
//
//	r := topology.New(topology.Config{State: s, …})
//	err := r.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: "shop"}})
//	caller := topology.Caller{Host: r.In(host), Permits: permits, Owner: connection}
//	info, err := caller.DeclareQueue(topology.QueueDeclaration{Name: "orders", Durable: true})
//
// Everything runs in the caller's goroutine. Package broker documents the lock order. Errors meant for clients are of
// type *refusal.Error. A change that is reported as done is as durable as the log's sync level promises.
package topology
