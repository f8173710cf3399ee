package frontend

import (
	"sync"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Deliveries tells a bridge which messages it has been sent, so that it can drop those that are erased while it holds them. It serves a
// connection that consumes on one channel, and is safe for concurrent use. The zero value notes nothing until Follow is called.
type Deliveries struct {
	mu       sync.Mutex // a leaf
	followed bool
	unread   []sentMessage // ascending by tag
}

type sentMessage struct {
	tag    queue.Tag
	stored erasure.Stored
}

// Follow has the following deliveries noted. The caller must pass the tag of each, in their order, to the result.
func (l *Deliveries) Follow() func(tag uint64) erasure.Stored {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.followed = true
	return l.take
}

func (l *Deliveries) take(tag uint64) (stored erasure.Stored) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ; len(l.unread) > 0 && uint64(l.unread[0].tag) <= tag; l.unread = l.unread[1:] {
		if uint64(l.unread[0].tag) == tag {
			stored = l.unread[0].stored
		}
	}
	return stored
}

func (l *Deliveries) add(o *Output, d *queue.Delivery, record segment.Record, inBundle bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.followed {
		return
	}
	stored := erasure.Stored{Log: o.View, LSN: record.LSN(), Time: record.Time()}
	if inBundle {
		stored.Offset, stored.InBundle = d.Offset()
	}
	l.unread = append(l.unread, sentMessage{d.Tag, stored})
}
