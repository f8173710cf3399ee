package store

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
)

// uploadMark is the first record that a continuous backup still needs. Without a backup, it is above all records.
type uploadMark struct {
	first   atomic.Uint64
	cluster group.Cluster // that this store leads, or nil; set by begin
}

// begin sets the mark of a store that has not heard from its backup yet.
func (m *uploadMark) begin(s *Store) {
	if !s.Follows() {
		m.cluster = s.cfg.Term.Cluster()
	}
	if s.cfg.Uploads {
		m.set(1)
	} else {
		m.set(^segment.LSN(0))
	}
}

func (m *uploadMark) set(first segment.LSN) {
	m.first.Store(uint64(first))
	if m.cluster != nil {
		m.cluster.UploadsFrom(first)
	}
}

func (m *uploadMark) from() segment.LSN { return segment.LSN(m.first.Load()) }
