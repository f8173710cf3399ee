package store

import (
	"errors"

	"github.com/millrace-mq/millrace/index"
)

// Reread lets queues try to read the index again after a failed read. It is called after each check for alarms. It is not called more
// often, because a read from a failing disk takes long and holds the state lock. A damaged index has to be rebuilt first.
func (d *Store) Reread() {
	if !d.Index.TakeReadFailed() {
		return
	}
	for _, h := range d.Hosts() {
		h.Queues.Lock()
		for _, q := range h.Queues.ByID {
			err := q.Err()
			if err == nil {
				continue
			}
			if q.Reread(); q.Err() != nil {
				d.MarkIndexDamaged(err)
			} else if !errors.Is(err, index.ErrCorrupt) {
				d.cfg.Logger.Warn("queue could not read its index", "queue", q.Name, "vhost", h.Name, "error", err)
			}
		}
		h.Unlock()
	}
}
