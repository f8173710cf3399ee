// Package definitions parses RabbitMQ's JSON definitions files: users, virtual hosts, permissions, limits, policies,
// exchanges, queues and bindings.
//
// It does no I/O, reads no clock, takes no locks and starts no goroutines. It makes every check that does not depend on
// the broker's state. Package topology makes the other checks and logs the definitions as ordinary changes. The server
// parses its files at startup and on reload, and the management API parses uploads:
//
//	d, err := definitions.Parse("definitions.json", data)
//	if err != nil { … } // *Faults: definitions.json:12:7: queues[3].arguments.x-message-ttl: …
//	err = b.ApplyDefinitions(d, previous)
//
// A file is UTF-8, or UTF-16 with a byte-order mark. As in RabbitMQ, whole numbers become longs and
// other numbers doubles. A null means the key is absent, except in arguments, where it is not allowed. Missing flags
// default to durable, not auto-delete and not internal.
//
// [Export] is the inverse for single objects. It adds a field with the values that JSON cannot express.
//
// Unknown keys and features that Millrace lacks are errors. The exceptions are comments, and those parts of a broker's export that had
// no effect there either, or that other versions write. Duplicate keys, and definitions that RabbitMQ also rejects, are errors too.
package definitions
