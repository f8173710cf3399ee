package store

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ColdBytes returns the size of the streams' messages that only the target of the continuous backup has.
func (b *Backups) ColdBytes() (total int64) {
	for _, h := range b.state.Hosts() {
		for q := range h.QueuesInTurn {
			if q.Stream {
				_, bytes := q.AsStream().State().Cold.Size()
				total += bytes
			}
		}
	}
	return total
}

// checkpointedColdBytes is like ColdBytes, as of an index's last checkpoint. It leaves out what it cannot read, which a start reports.
func checkpointedColdBytes(ix *index.Store) (total int64) {
	add := func(entry []byte) error {
		table, _, _ := state.DecodeRecord(entry)
		if c, err := state.DecodeChange(table); err == nil && c.Stream != nil {
			_, bytes := c.Stream.Cold.Size()
			total += bytes
		}
		return nil
	}
	_ = ix.Objects(func(key index.ObjectKey, payload []byte) error {
		if key.Kind != streamObject {
			return nil
		}
		return state.EachChange(payload, add)
	})
	return total
}
