package broker

import (
	"errors"

	"github.com/millrace-mq/millrace/server/internal/state"
)

// ErrBusy is returned by [Broker.Digest] if the log kept growing.
var ErrBusy = errors.New("the log kept growing while the digest was computed; try again when clients are idle")

// Digest returns the digest of the state, including the LSN at which it was taken. It blocks no client, so it needs the log to be briefly
// idle.
//
// Messages leave their queues before the log says so. A digest is therefore valid only if the log has not grown by the time the journal
// has been written once more: every change that the digest may have seen would have added a record by then.
func (b *Broker) Digest() (state.Digest, error) {
	const attempts = 10
	if _, err := b.store.AwaitSettlements(); err != nil {
		return state.Digest{}, err
	}
	for range attempts {
		d, err := b.state.Digest()
		if err != nil {
			b.store.IndexFolder.MarkDamaged(err)
			return state.Digest{}, err
		}
		last, err := b.store.AwaitSettlements()
		if err != nil {
			return state.Digest{}, err
		}
		if last == d.LSN {
			return d, nil
		}
	}
	return state.Digest{}, ErrBusy
}
