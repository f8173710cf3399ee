package access

import (
	"iter"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// PartitionOrder is the binding argument that orders the partitions of a super stream.
const PartitionOrder = "x-stream-partition-order"

// Placement says where a partition is, and how it was declared.
type Placement struct {
	Shard             int
	Settings, Binding amqp.Table // the arguments of the stream, and of its binding
	Declarer          Identity
}

// ShardOf returns which of a host's shards has partition i.
func (s *Shared) ShardOf(i, shards int) int {
	if s.Layout != nil {
		i = s.Layout[i].Shard
	}
	return i % shards
}

// Placement returns the placement of partition i.
func (s *Shared) Placement(i, shards int) Placement {
	if s.Layout != nil {
		return s.Layout[i]
	}
	return Placement{i % shards, s.Settings, amqp.Table{PartitionOrder: int64(i)}, s.Declarer}
}

// In yields the partitions that one of a host's shards has, with their numbers.
func (s *Shared) In(shard, shards int) iter.Seq2[int, Partition] {
	return func(yield func(int, Partition) bool) {
		for i, p := range s.Partitions {
			if s.ShardOf(i, shards) == shard && !yield(i, p) {
				return
			}
		}
	}
}

// keeps reports whether s has all partitions of an earlier version, each in the same shard.
func (s *Shared) keeps(earlier *Shared, shards int) bool {
	for i, p := range earlier.Partitions {
		if at := slices.Index(s.Partitions, p); at < 0 || s.ShardOf(at, shards) != earlier.ShardOf(i, shards) {
			return false
		}
	}
	return true
}

func encodeLayout(layout []Placement) (list []any) {
	for _, p := range layout {
		t := amqp.Table{"shard": int64(p.Shard), "settings": p.Settings, "binding": p.Binding}
		encodeDeclarer(t, p.Declarer)
		list = append(list, t)
	}
	return list
}

func readLayout(f *schema.Fields, partitions int) (layout []Placement) {
	for _, item := range schema.Optional[[]any](f, "layout") {
		t, _ := item.(amqp.Table)
		one := &schema.Fields{Table: t}
		p := Placement{int(one.Int("shard")), schema.Field[amqp.Table](one, "settings"), schema.Field[amqp.Table](one, "binding"), readDeclarer(one)}
		f.Require(one.Err == nil && p.Shard >= 0, "layout")
		layout = append(layout, p)
	}
	f.Require(layout == nil || len(layout) == partitions, "layout")
	return layout
}

func encodeDeclarer(t amqp.Table, who Identity) {
	t["declarer"], t["declarer_backend"], t["declarer_id"] = who.Name, who.Backend, int64(who.ID)
}

func readDeclarer(f *schema.Fields) Identity {
	return Identity{Name: f.Text("declarer"), Backend: f.Text("declarer_backend"), ID: uint64(f.Int("declarer_id"))}
}
