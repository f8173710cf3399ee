// Package schema names what the log's topology records, client state and prepared transactions can hold. The broker and the tools that
// read its log both use it, so they agree on every operation and key. It does no I/O and has no goroutines.
//
// A topology record is an AMQP field table whose "op" field names one of the [Operations]. Such records are rare, and a table can
// gain fields without a new format. [Fields] reads one:
//
//	f := schema.Fields{Table: table}
//	if f.Text("op") == schema.Bind {
//		binding := f.Binding()
//	}
//	return f.Err
//
// Client state is a set of keyed values in each virtual host. A [KeyPrefix] says which front end owns a key.
//
// A [BranchRecord] is the body of a publish to the hidden queue of prepared transactions.
//
// All names and prefixes are stored in data folders. Never change or reuse one.
//
// # Adding a topology change
//
// It needs no new record kind. Add a row to operations.go. In package state, encode the operation in record.go and apply it in apply.go. If
// its effect lasts, repeat it in snapshot.go.
package schema
