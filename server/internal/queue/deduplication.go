package queue

import "github.com/millrace-mq/millrace/segment"

// Deduplication says how a queue recognizes duplicates. Package state remembers the keys and drops the messages. Times are in ms.
type Deduplication struct {
	// IDs is how long message ids are remembered; 0 means not at all.
	IDs int64
	// Header names the header that holds a message's key, or is empty.
	Header string
	// CacheSize and CacheTTL limit the remembered keys; 0 is no limit. If both are 0, a key counts while its message is in the queue.
	CacheSize, CacheTTL int64
	// ProducerTTL is how long a silent producer is remembered; 0 means the default.
	ProducerTTL int64
}

// Deduplication returns that part of the rules. It needs no lock.
func (q *Queue) Deduplication() *Deduplication {
	if d := q.deduplication.Load(); d != nil {
		return d
	}
	return &NoRules.Deduplication
}

// CountDuplicate counts a message that was dropped instead of entering the queue.
func (q *Queue) CountDuplicate() { q.duplicates++ }

// Contains reports whether a message is in the queue, in whatever state.
func (q *Queue) Contains(lsn segment.LSN) bool {
	l, _, _ := q.lookup(lsn)
	return l != nil
}

// Deduplicated returns how many duplicates the queue has dropped since the broker started.
func (q *Queue) Deduplicated() uint64 { return q.duplicates }
