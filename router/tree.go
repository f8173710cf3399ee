package router

import (
	"iter"

	"github.com/RaduBerinde/btreemap"
)

// tree is a sorted map that can be cloned in constant time.
//
// It is an interface so that only the callers of New compile the B-tree. Otherwise every package that can reach a Router would.
type tree[K, V any] interface {
	set(K, V)
	remove(K)
	len() int
	all() iter.Seq2[K, V]
	clone() tree[K, V]
}

// treeDegree gives nodes of a few hundred bytes. A change after a clone copies one node for each level of the tree.
const treeDegree = 16

func newTree[K, V any](compare func(a, b K) int) tree[K, V] {
	return btree[K, V]{btreemap.New[K, V](treeDegree, compare)}
}

type btree[K, V any] struct{ m *btreemap.BTreeMap[K, V] }

func (t btree[K, V]) set(key K, value V)   { t.m.ReplaceOrInsert(key, value) }
func (t btree[K, V]) remove(key K)         { t.m.Delete(key) }
func (t btree[K, V]) len() int             { return t.m.Len() }
func (t btree[K, V]) all() iter.Seq2[K, V] { return t.m.Ascend(btreemap.Min[K](), btreemap.Max[K]()) }
func (t btree[K, V]) clone() tree[K, V]    { return btree[K, V]{t.m.Clone()} }
