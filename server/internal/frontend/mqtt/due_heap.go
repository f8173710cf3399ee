package mqtt

import (
	"container/heap"
	"slices"
)

// dueHeap is a heap of offline sessions or parked connections, earliest due time first.
type dueHeap[T interface {
	dueAt() int64
	heapPlace() *int // its index plus one, or 0 if it is not in the heap
}] []T

func (h dueHeap[T]) Len() int           { return len(h) }
func (h dueHeap[T]) Less(i, j int) bool { return h[i].dueAt() < h[j].dueAt() }

func (h dueHeap[T]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	*h[i].heapPlace(), *h[j].heapPlace() = i+1, j+1
}

// Push implements heap.Interface.
func (h *dueHeap[T]) Push(x any) {
	*h = append(*h, x.(T))
	*x.(T).heapPlace() = len(*h)
}

// Pop implements heap.Interface.
func (h *dueHeap[T]) Pop() any {
	last := (*h)[len(*h)-1]
	*h = slices.Delete(*h, len(*h)-1, len(*h))
	*last.heapPlace() = 0
	return last
}

// remove removes x if it is in the heap.
func (h *dueHeap[T]) remove(x T) {
	if place := *x.heapPlace(); place > 0 {
		heap.Remove(h, place-1)
	}
}
