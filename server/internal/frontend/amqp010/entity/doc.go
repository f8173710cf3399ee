// Package entity executes the exchange and queue classes of AMQP 0-10, and translates Qpid's queue arguments. It knows no frames or
// completion, and moves no messages.
//
//	s := entity.NewSession(connection)
//	result, err := s.Execute(&amqp010.QueueQuery{Queue: "orders"})
//	err = s.CheckQueue("orders") // before a subscription
//	s.Close()
//
// The package has no goroutines. Only a connection's reader calls its sessions, after it has flushed. [Code] converts errors for clients.
//
// # What is stored
//
// Only ordinary exchanges, queues and bindings. Qpid's arguments are stored as they came, next to the arguments that they are translated
// to. Only the latter have an effect, so a queue behaves the same over every protocol, after a restart and after an import. A session's
// hold on an exclusive queue is not stored.
//
// # Queries
//
// Clients query a name to learn what it is, so a query does not fail. It treats a queue or an exchange for which the user has no
// permission at all as missing.
package entity
