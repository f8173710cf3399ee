package router

import (
	"iter"
	"maps"
	"math/rand/v2"
)

// HashOf and Mix let the oracle of the hash exchanges start from the same numbers.
var (
	HashOf = hashOf
	Mix    = mix
)

// HashValue is what the index of a headers exchange goes by.
var HashValue = hashValue

// CompareIdentity orders bindings of one exchange as listings do.
func CompareIdentity(a, b Binding) int { return a.identity().compare(b.identity()) }

// SetRandom sets the source of the cache's random numbers.
func (c *Cache[Q]) SetRandom(source rand.Source) { c.scratch.Random = source }

// BindingsFrom lists the bindings with this exchange as source, in the order of Bindings.
func (r *Router[Q]) BindingsFrom(exchange string) iter.Seq[Binding] {
	x, ok := r.exchanges[exchange]
	if !ok {
		return func(func(Binding) bool) {}
	}
	return sorted(maps.Values(x.bindings))
}
