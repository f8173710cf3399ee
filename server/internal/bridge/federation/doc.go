// Package federation links exchanges and queues to those of upstream brokers, as RabbitMQ's plugin does.
//
// [Plan] reads a virtual host's upstreams, sets and policies, and tells package bridge which links should run. That package starts, retries
// and stops them, and package forward moves the messages. Nothing here is stored: a link finds out at its upstream where it left off.
//
//	supervisor := bridge.New(bridge.Config{Planners: []bridge.Planner{federation.Plan}, …})
//
// # Exchanges
//
// The link of an exchange is a client of its upstream. There it has a durable queue, and an internal exchange that leads to the queue. It
// binds the internal exchange to the upstream exchange once for each distinct local binding, so only wanted messages travel. The router
// reports each change of a local binding, so a change costs the same however many bindings there are.
//
// The header x-received-from stops a message after max-hops links, or when it comes back. The argument x-bound-from does the same for a
// binding that a broker passes on from its own downstream.
//
// An attempt runs one goroutine besides those of package forward. It keeps the bindings up to date, on a connection of its own.
//
// # Queues
//
// The link of a queue competes for the upstream queue's messages, as a consumer of low priority. It consumes only while the local queue has
// an idle consumer, and asks only for messages that such a consumer wants. The queue reports each change of its demand, and one goroutine of
// the attempt starts or cancels the consumer.
//
// # Permissions
//
// A link logs in to this broker as the owner of its upstream. But a policy chooses the exchanges and queues, and a set can change their
// names at the upstream. So the users who set those need the same permissions themselves: see delegate.go.
package federation
