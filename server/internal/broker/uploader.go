package broker

import (
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// Uploader copies the log to a continuous backup. The history floor waits for it from the moment the store opens.
type Uploader interface {
	// Start begins the uploads. change is [Broker.ChangeAccess].
	Start(st *store.Store, streams cold.Streams, change func(...access.Change) error)
	// Notice is called after each sync and each check for alarms, also before Start. It must not block.
	Notice()
	// HoldsErased says why a read of the backup may still find the messages of an erasure, or returns "". stuck says that only an
	// operator can change that. It must not block.
	HoldsErased(record segment.LSN) (why string, stuck bool)
	// Stop is called after the term has ended, even without Start. The store is closed when it returns.
	Stop()
}

// StartUploads starts the continuous backup, if there is one. It must not be called twice, nor once Close has begun.
func (b *Broker) StartUploads() {
	if b.cfg.Uploader != nil {
		b.cfg.Uploader.Start(b.store, b.Tier, b.ChangeAccess)
	}
}

// noticeGrowth wakes the workers that have no timer while the log is idle.
func (b *Broker) noticeGrowth() {
	b.store.Checkpoints.Notice()
	if b.cfg.Uploader != nil {
		b.cfg.Uploader.Notice()
	}
}

func (b *Broker) closeStore() error {
	if b.cfg.Uploader != nil {
		b.cfg.Uploader.Stop()
	}
	return b.store.Close()
}
