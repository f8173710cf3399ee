package state

import "container/heap"

// deadlineBytes estimates the memory of a key's deadline, in addition to [KeyBytes].
const deadlineBytes = 96

// deadlineOf returns when a message expires, or 0 for never. The arguments are in ms.
func deadlineOf(published, expiration int64) int64 {
	if expiration < 0 {
		return 0
	}
	return max(published+expiration, 1)
}

// Sweep removes a bounded number of the keys whose messages have expired. It returns when to call it again, or 0. The state lock is held.
func (ck *ClientKeys) Sweep(now int64) (next int64) {
	const atOnce = 1024
	for n := 0; len(ck.ends.heap) > 0; n++ {
		first := ck.ends.heap[0]
		if first.at > now || n == atOnce {
			return max(first.at, now)
		}
		ck.set(first.key, 0)
	}
	return 0
}

// keyDeadlines has the keys whose messages expire. The hidden queue's own deadlines would not do: they lead to a record, not to its key.
type keyDeadlines struct {
	heap  deadlineHeap
	byKey map[string]*keyDeadline
}

type keyDeadline struct {
	key   string
	at    int64
	place int // in the heap
}

// add adds a key that has no deadline yet.
func (d *keyDeadlines) add(key string, at int64) {
	if d.byKey == nil {
		d.byKey = make(map[string]*keyDeadline)
	}
	one := &keyDeadline{key: key, at: at}
	d.byKey[key] = one
	heap.Push(&d.heap, one)
}

// remove reports whether the key had a deadline.
func (d *keyDeadlines) remove(key string) bool {
	one := d.byKey[key]
	if one == nil {
		return false
	}
	delete(d.byKey, key)
	heap.Remove(&d.heap, one.place)
	if len(d.heap) == 0 {
		*d = keyDeadlines{} // neither would shrink
	}
	return true
}

// deadlineHeap implements [heap.Interface], with the earliest first.
type deadlineHeap []*keyDeadline

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, j int) bool { return h[i].at < h[j].at }

func (h deadlineHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i, j
}

func (h *deadlineHeap) Push(x any) {
	one := x.(*keyDeadline)
	one.place, *h = len(*h), append(*h, one)
}

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	one := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return one
}
