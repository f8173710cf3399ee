package store

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
)

// uploadMark is the first record that a continuous backup still needs. Without a backup, it is above all records.
type uploadMark struct {
	first   atomic.Uint64
	cluster group.Cluster // that this store leads, or nil; set by beginUploads
}

// beginUploads sets the mark for a backup that has not reported yet.
func (h *HistoryFloor) beginUploads() {
	if !h.state.Follows() {
		h.uploads.cluster = h.cfg.Term.Cluster()
	}
	if h.cfg.Uploads {
		h.uploads.set(1)
	} else {
		h.uploads.set(^segment.LSN(0))
	}
}

// uploadsFrom returns the first record that the continuous backup still needs.
func (h *HistoryFloor) uploadsFrom() segment.LSN { return segment.LSN(h.uploads.first.Load()) }

func (m *uploadMark) set(first segment.LSN) {
	m.first.Store(uint64(first))
	if m.cluster != nil {
		m.cluster.UploadsFrom(first)
	}
}

// SetUploaded lets the floor rise to the last record that a continuous backup has. That record stays, so that the next term can compare it
// with the backup's. Before the first call, only a lack of space raises the floor.
func (h *HistoryFloor) SetUploaded(last segment.LSN) {
	h.uploads.set(max(last, 1))
	h.freeDue.Store(true) // the log may not grow again
}
