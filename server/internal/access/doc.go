// Package access decides who may do what. It holds users and their passwords, virtual hosts, permissions, topic permissions and limits.
// Errors for clients are *refusal.Error values with RabbitMQ's wording; errors from changes are meant for operators.
//
// It reads no clock, does no I/O, starts no goroutines and counts nothing: callers pass in connection and channel counts and random
// bytes. It does not know what a virtual host contains, because permission is checked before existence (AUTH-02).
//
// Users may also come from elsewhere. A [Backend] authenticates a user and an [Authority] authorises one; packages httpauth and oauth2
// implement both. [Control] tries the backends in the configured order. Only backends and authorities may wait for a server.
//
// A topic permission is a regular expression or a list of Mosquitto's filters. Its variables are literal text within one topic level; see
// [MarkKey].
//
// A [State] is immutable. A [Change] is a value that can be logged as a field table, and State.With returns the state after it. Control
// publishes the current state to all goroutines. The caller serialises changes with its own lock, and logs each before publishing it:
//
//	change := access.PutUser{User: access.User{Name: "ann", PasswordHash: hash, Hashing: access.SHA256}}
//	next, err := control.State().ValidWith(change) // on error, refuse the change
//	… append access.Encode(change).Raw() to the log …
//	control.Publish(next)
//
// A replay uses With, which does not validate: changes are idempotent, and changes to deleted objects have no effect. One call with many
// changes costs as much as a call with one, so a replay should batch them.
//
// Every publish checks permissions, so each connection has a [Cache], which is cleared when a new state is published. A hit costs one
// atomic load and a few comparisons, and does not allocate:
//
//	cache := access.NewCache(control, access.Subject{User: "ann", VHost: "/"})
//	err := cache.Check(access.Write, access.Exchange("orders"))
package access
