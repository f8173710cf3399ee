// Package router answers one question: which queues get this message?
//
// A Router holds the exchanges, the bindings and the queue names of one vhost, and routes messages
// by them: the default exchange, direct, fanout, topic and headers exchanges, and those that RabbitMQ
// has in plugins (x-consistent-hash, x-modulus-hash, x-random, x-local-random, x-recent-history,
// x-delayed-message), bindings between exchanges, alternate exchanges, CC and BCC keys. It follows
// RabbitMQ; the clauses of the behaviour specification that a line obeys are named beside it
// (ROUTE-01, TOPIC-03, …; 7.6 is the chapter of the plugins).
//
// It does not know protocol, storage, permissions, policies or time. It reads no wire, writes no
// file, starts no goroutine and takes no lock. Router is generic over the caller's type of queue.
//
// Some exchanges hold messages: x-recent-history replays the last ones to new bindings, and
// x-delayed-message holds each until it is due. Route only names these exchanges (Kept); the broker
// stores the messages. Reserved names, exclusive queues, direct reply-to and the texts of AMQP errors
// are the broker's too. Errors here are small types with the data that those texts need.
//
// The broker calls it. A change is checked (CheckDeclare, CheckBind, InUse), logged, then applied
// (Declare, Bind, Delete, …). Applying is deterministic: a replay of the log gives the same router,
// auto-deleted exchanges included. So does applying the listings in their order. Random numbers, which
// x-random needs, come from a source in the caller's Scratch.
//
// # Locking
//
// The owner guards a Router with a read-write lock: methods that change it need the write lock, all
// others the read lock. Route writes only to the caller's Scratch and to what it borrows, so that any number of
// callers route at once. Generation needs no lock, which lets a Cache answer without one. Reading a Snapshot needs none
// either, and taking one costs next to nothing: so a walk over everything holds nobody up.
//
// # Cost
//
// Route allocates nothing once its Scratch has grown, except where the Message's own functions do so to
// decode headers.
//
//   - Fan-out is linear in its bindings. Queues and exchanges have small dense ids, and the visited
//     mark is one word. In a large router these words are borrowed: see marks.go.
//
//   - Topic patterns stand in a trie, which is walked once for a key. Any number of '#' costs no more
//     than the words of the patterns. A long walk releases the lock now and then (Message.Pause).
//
//   - Bindings of a headers exchange are indexed by the headers that they ask for. A message is compared only
//     with those that share a header with it.
//
//   - x-consistent-hash looks at each destination, x-modulus-hash and the random types only at the
//     one that they choose.
//
//     r := router.New[*Queue]()
//     r.Declare(router.Exchange{Name: "logs", Type: router.Topic})
//     r.AddQueue("errors", q)
//     r.Bind(router.Binding{Source: "logs", Destination: "errors", Key: "*.error.#"})
//     var s router.Scratch[*Queue]
//     queues, _, err := r.Route(nil, &router.Message{Exchange: []byte("logs"), Key: []byte("db.error")}, &s)
package router
