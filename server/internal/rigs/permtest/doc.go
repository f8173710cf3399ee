// Package permtest holds the permission matrix. It has only tests.
//
// A row is a way to read, write or change something: an AMQP method or performative, an MQTT packet, a listener or an HTTP route.
// A column is a kind of user. Each cell plays the row as that user against a tenant with planted secrets, on a server in the
// test's own process.
//
//	make test PKG=./server/internal/rigs/permtest RUN=TestMatrix/narrow_patterns/basic.get
//
// A row lists the rights that it needs, and a kind of user the rights that it has. If they suffice, the row must have its effect.
// Otherwise the tenant must stay unchanged. In both cases no answer may contain a secret that the user may not see.
// Some kinds of user lose their rights after the row has opened its connection, consumer or session.
//
// users_test.go has the columns, and the rows_*_test.go files have the rows. coverage_test.go fails if the product has a route, listener,
// method or packet without a row. It cannot find a new argument or header: add a row if that reaches other objects or messages.
// Take a row's rights from docs/reference/users.md, not from the code:
//
//	route("DELETE /api/queues/{vhost}/{queue}/contents", use|read, changes),
//	method("queue.purge", read, changes, &amqp.QueuePurge{Queue: "orders"}),
//
// A route that has plans needs no further rows: rows_plans_test.go derives those of its plan and its apply.
//
// shards_test.go and cold_test.go play further rows with some of the columns, because they need a server of another kind.
// past_test.go has the rows and columns for what happened before a user came, or while a permission was away.
//
// Run with -matrix.relay if you change the relay, and with -matrix.groups if you change how requests find their group or how answers are
// merged. `make matrix-cluster` does both.
//
// Each column has its own server and goroutine, and plays its rows in order. Rows that wait for real time run last, at the same time.
package permtest
