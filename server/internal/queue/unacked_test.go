package queue

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// TestUnackedListAgainstASlice settles and reserves deliveries of which most are packed.
func TestUnackedListAgainstASlice(t *testing.T) {
	sources := make([]source, 40)
	for i := range sources {
		sources[i] = source{&Queue{}, &Consumer{}, byte(i % 3)}
	}
	rapid.Check(t, func(t *rapid.T) {
		var h unackedList
		var model []unsettled
		last := unsettled{since: 1 << 40, entry: entry{lsn: 1000, position: 1 << 20}}
		compare := func(u *unsettled, want unsettled) {
			if *u != want {
				t.Fatalf("delivery %+v, want %+v", *u, want)
			}
		}
		some := func() Tag {
			if len(model) > 0 && rapid.Bool().Draw(t, "known") {
				return rapid.SampledFrom(model).Draw(t, "held").tag
			}
			return Tag(rapid.Uint64Range(0, uint64(last.tag)+2).Draw(t, "tag"))
		}
		t.Repeat(map[string]func(*rapid.T){
			"push": func(t *rapid.T) {
				gap := rapid.SampledFrom([]int{1, 1, 2, 50, 100_000}).Draw(t, "gap")
				back := rapid.SampledFrom([]index.Position{0, 0, 0, 1 << 19}).Draw(t, "back")
				turns := rapid.IntRange(1, len(sources)).Draw(t, "turns")
				n := rapid.SampledFrom([]int{1, 1000, 18_000}).Draw(t, "n")
				if len(model) > packThreshold {
					n = min(n, 1000)
				}
				for i := range n {
					s := sources[i%turns]
					last.tag += Tag(1 + i%gap)
					last.queue, last.consumer, last.entry.level = s.queue, s.consumer, s.level
					last.entry.lsn += segment.LSN(gap)
					last.entry.position += index.Position(1 + i%gap)
					last.entry.transient = i%9 == 0
					last.since += int64(i / 1000)
					u := last
					u.entry.position -= back * index.Position(i%2)
					h.makeRoom()
					h.recent.push(u)
					model = append(model, u)
				}
			},
			"settle": func(t *rapid.T) {
				tag := some()
				i := slices.IndexFunc(model, func(u unsettled) bool { return u.tag == tag && !u.reserved })
				if h.has(tag) != (i >= 0) {
					t.Fatalf("has %d: %v", tag, h.has(tag))
				}
				found := h.one(tag, false, func(u *unsettled) {
					compare(u, model[i])
					u.queue = nil
				})
				h.trim()
				if found != (i >= 0) {
					t.Fatalf("settling %d: %v, want %v", tag, found, i >= 0)
				}
				if found {
					model = slices.Delete(model, i, i+1)
				}
			},
			"settle up to": func(t *rapid.T) {
				tag, most := some(), rapid.SampledFrom([]int{1, 500, 5000, math.MaxInt}).Draw(t, "most")
				var rest []unsettled
				i, taken, more := 0, 0, false
				for ; i < len(model) && model[i].tag <= tag; i++ {
					if model[i].reserved {
						rest = append(rest, model[i])
						continue
					}
					if more = taken == most; more {
						break
					}
					taken++
				}
				next := slices.Clone(model)
				got := h.upTo(tag, most, func(u *unsettled) {
					for next[0].reserved {
						next = next[1:]
					}
					compare(u, next[0])
					next = next[1:]
					u.queue = nil
				})
				h.trim()
				if got != more {
					t.Fatalf("more: %v, want %v", got, more)
				}
				model = append(rest, model[i:]...)
			},
			"reserve": func(t *rapid.T) {
				tag, reserved := some(), rapid.Bool().Draw(t, "reserved")
				i := slices.IndexFunc(model, func(u unsettled) bool { return u.tag == tag && u.reserved == reserved })
				found := h.one(tag, reserved, func(u *unsettled) {
					compare(u, model[i])
					u.reserved = !reserved
					u.returned = true
				})
				if found != (i >= 0) {
					t.Fatalf("reserved %v %d: %v", reserved, tag, found)
				}
				if found {
					model[i].reserved, model[i].returned = !reserved, true
				}
			},
			"": func(t *rapid.T) {
				if h.len() != len(model) {
					t.Fatalf("%d unsettled, want %d", h.len(), len(model))
				}
				live := 0
				for _, p := range h.old {
					if live += p.live; p.live == 0 {
						t.Fatal("settled deliveries are kept")
					}
				}
				if live != h.packed {
					t.Fatalf("%d packed, counted %d", live, h.packed)
				}
			},
		})
	})
}
