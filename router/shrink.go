package router

import (
	"maps"
	"slices"
)

// Go's maps and slices keep their memory when entries are deleted. A client could fill one after the other and leave a single binding in
// each. They are therefore copied once three quarters are unused, which takes constant time per deletion on average.

// shrinkFrom is the capacity below which a copy is not worthwhile.
const shrinkFrom = 16

func oversized(length, capacity int) bool { return capacity >= shrinkFrom && length <= capacity/4 }

// shrunk returns s, or a copy if most of its capacity is unused.
func shrunk[T any](s []T) []T {
	if !oversized(len(s), cap(s)) {
		return s
	}
	return slices.Concat(s)
}

// without deletes a key and returns m, or a copy if most of its capacity is unused. peak holds the map's largest size between calls.
func without[K comparable, V any](m map[K]V, key K, peak *int) map[K]V {
	*peak = max(*peak, len(m))
	delete(m, key)
	if !oversized(len(m), *peak) {
		return m
	}
	*peak = len(m)
	smaller := make(map[K]V, len(m))
	maps.Copy(smaller, m)
	return smaller
}
