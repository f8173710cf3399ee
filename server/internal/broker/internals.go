package broker

import (
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker/deadletter"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// Internals lets the tests of the packages below the broker drive its background work. A layout rule keeps all other code from using it.
type Internals struct {
	Store   *store.Store
	Term    *group.Term
	Letters *deadletter.Worker
	// AwaitJournal waits until the removals from queues so far are in the log.
	AwaitJournal func(timeout time.Duration) bool
}

// Internals is for tests only.
func (b *Broker) Internals() Internals {
	return Internals{Store: b.store, Term: b.term, Letters: b.letters, AwaitJournal: b.journal.Await}
}
