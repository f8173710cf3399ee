package broker

import "sync"

// reserveShare limits how much of the log's reserve client state may use while the disk is full. A consumer must be able to connect then,
// but most of the reserve must remain for the acknowledgements that free the disk.
type reserveShare struct {
	mu   sync.Mutex
	used int64 // bytes, since the disk became full
}

// smallState is the size of a batch that holds a session without a will, in bytes.
const smallState = 512

// take reports whether a batch may use the reserve, and counts it if so. The share is a quarter of the reserve. Large batches get only
// the first half of it, so that wills cannot keep other clients out. Removals are never refused: each follows a value that was stored.
func (r *reserveShare) take(size int, removes bool, reserve int64) bool {
	limit := reserve / 4
	if size > smallState {
		limit /= 2
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !removes && r.used+int64(size) > limit {
		return false
	}
	r.used += int64(size)
	return true
}

// reset makes the whole share available, because the disk has room.
func (r *reserveShare) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.used = 0
}
