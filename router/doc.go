// Package router decides which queues get a message.
//
// A [Router] holds the exchanges, bindings and queue names of one virtual host. It supports the default, direct, fanout,
// topic and headers exchanges, exchange-to-exchange bindings, alternate exchanges, and CC and BCC keys. It also has
// RabbitMQ's plugin types: x-consistent-hash, x-modulus-hash, x-random, x-local-random, x-recent-history,
// x-delayed-message, x-jms-topic and x-federation-upstream. Its own type x-selector routes by content. Behaviour follows
// RabbitMQ, and comments cite the clause that a line implements (ROUTE-01, TOPIC-03, …; chapter 7.6 covers the plugins).
//
// The package does no I/O and starts no goroutines. It knows nothing of protocols, storage, permissions, policies or
// time. Router is generic over the caller's queue type.
//
// Two exchange types hold messages: x-recent-history replays the latest ones to new bindings, and x-delayed-message holds
// each one until it is due. Route only reports these exchanges (Kept); the broker stores the messages. The broker also
// handles reserved names, exclusive queues, direct reply-to and AMQP error texts. Errors here are small types that carry
// the data for those texts.
//
// The caller checks a change (CheckDeclare, CheckBind, InUse), logs it, then applies it (Declare, Bind, Delete, …).
// Applying is deterministic: replaying the log gives the same router, including auto-deleted exchanges. So does applying
// the router's listings in order. Random numbers for x-random come from a source in the caller's Scratch.
//
// # Locking
//
// The owner guards a Router with a read-write lock. Methods that change it need the write lock, all others the read lock.
// Route writes only to the caller's Scratch and to memory that it borrows, so any number of callers can route at once.
// Generation needs no lock, so a Cache hit needs none. A Snapshot is cheap to take and is read without a lock, so a full
// listing blocks no one.
//
// # Cost
//
// Once its Scratch has grown, Route allocates only if the Message's functions do so to decode headers.
//
//   - Fan-out is linear in the number of bindings. Queues and exchanges have small dense ids, and each has a one-word
//     visited mark. With a large router a Scratch borrows the marks: see marks.go.
//   - Topic patterns are stored in a trie, which is walked once per key. The cost is bounded by the words in the
//     patterns, however many are '#'. A long walk releases the lock periodically (Message.Pause).
//   - Headers bindings are indexed by header. A message is compared only with bindings that share a header with it.
//   - x-selector and x-jms-topic evaluate every binding, and also pause. The body is scanned once for each distinct field.
//   - The filters of an AMQP 1.0 subscription are evaluated only if its binding matches otherwise: see guard.go.
//   - x-consistent-hash visits every destination. x-modulus-hash and the random types visit only the chosen one.
//
// # Example
//
//	r := router.New[*Queue]()
//	r.Declare(router.Exchange{Name: "logs", Type: router.Topic})
//	r.AddQueue("errors", q)
//	r.Bind(router.Binding{Source: "logs", Destination: "errors", Key: "*.error.#"})
//	var s router.Scratch[*Queue]
//	queues, _, err := r.Route(nil, &router.Message{Exchange: []byte("logs"), Key: []byte("db.error")}, &s)
//
// # Adding an exchange type
//
// Implement matcher in a new file, as keyed.go does. Routing must not allocate, and may depend only on the message and the topology.
// Register the type in exchange.go (newMatcherOf, Types, checkArguments), and put error texts in server/internal/broker/topology/errors.go. Test it
// against the naive matcher, add a scenario to internal/e2e, and its clauses to docs/spec/conformance.md.
package router
