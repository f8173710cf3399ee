package queue

import "github.com/millrace-mq/millrace/segment"

// flagged is a set of a queue's messages, in which each stays until it leaves the queue.
type flagged struct {
	lsns map[segment.LSN]bool // nil while the set is empty
}

func (f *flagged) inUse() bool { return f.lsns != nil }

func (f *flagged) has(lsn segment.LSN) bool { return f.lsns[lsn] }

func (f *flagged) add(lsn segment.LSN) {
	if f.lsns == nil {
		f.lsns = make(map[segment.LSN]bool)
	}
	f.lsns[lsn] = true
}

// forget is called for a message that leaves the queue.
func (f *flagged) forget(lsn segment.LSN) {
	delete(f.lsns, lsn)
	if len(f.lsns) == 0 {
		f.lsns = nil
	}
}

// forgetRange forgets the messages within [from, to] that have left the queue.
func (f *flagged) forgetRange(q *Queue, from, to segment.LSN) {
	eachRemoved(q, f.lsns, from, to, f.forget)
}
