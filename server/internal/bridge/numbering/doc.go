// Package numbering gives the messages of a bridge their sequence numbers, so that the destination can drop those that are sent twice. It
// does no I/O, reads no clock and has no goroutines. The owner locks.
//
// A source names each message by an origin that survives a redelivery. A [Ledger] maps the origins of the messages in flight to numbers,
// and its owner stores that map before it publishes them:
//
//	stamp := ledger.Number(origin, tag)
//	store(ledger.Changes(now))
//	publish(message, stamp)
//
// No message is lost, because of two rules:
//
//   - A producer's name and a number are given to one origin only. Each ledger draws new names at random, so this holds even if stored
//     pages are lost, or come back from a backup.
//   - A queue closes a producer's lowest gap once it has more than [dedup.MaxGaps], and then takes its numbers for received. So the numbers
//     that can still be sent under one name are never far enough apart to have that many gaps between them.
//
// Forgetting a number too early can only cause a duplicate. The source's own record numbers would not do as sequence numbers: they are
// sparse, and priorities and delays deliver them in any order.
package numbering
