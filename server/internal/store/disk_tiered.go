package store

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

func hasLocalBytes(q *queue.Queue) bool { return q.Stream && q.Rules().LocalBytes >= 0 }

// tieredUse follows the streams with local-bytes through the files of a log.
type tieredUse struct {
	ends          []segment.LSN
	all, uploaded []index.Share // by file
}

func newTieredUse(files []logFile) tieredUse {
	return tieredUse{endsOf(files), make([]index.Share, len(files)), make([]index.Share, len(files))}
}

// add notes the files of a stream, and returns its claims. The state lock is held.
func (u tieredUse) add(h *state.Host, q *queue.Queue) []OwnerUse {
	t := q.AsStream().Tiering()
	last := t.Uploaded().Record
	before, _ := slices.BinarySearch(u.ends, last)
	uploadedEnds := append(u.ends[:before:before], last)[:min(before+1, len(u.ends))]
	for level := range q.Levels() {
		level.Spread(u.ends, u.all)
		level.Spread(uploadedEnds, u.uploaded)
	}
	both := []OwnerUse{{claims.LocalBytes, h.Name, q.Name, t.LocalBytes() - t.Pending()}, {claims.Upload, h.Name, q.Name, t.Pending()}}
	return slices.DeleteFunc(both, func(o OwnerUse) bool { return o.Bytes == 0 })
}

// owners returns the claims of those streams on a file.
func (u tieredUse) owners(file int) (owners []claims.Owner) {
	if u.uploaded[file].Records > 0 {
		owners = append(owners, claims.LocalBytes)
	}
	if u.all[file].Records > u.uploaded[file].Records {
		owners = append(owners, claims.Upload)
	}
	return owners
}

// Filling estimates how a log fills its disk while streams cannot upload, in bytes.
type Filling struct {
	// Yields is the part of the log that no queue needs, such as the history. Uploaded messages are not in it: they leave the disks only
	// after the target has listed them.
	Yields  int64
	Pending int64 // messages that wait for their upload
	Recent  int64 // those of them that arrived within the period
}

// Add adds another log on the same disk.
func (f *Filling) Add(o Filling) {
	f.Yields, f.Pending, f.Recent = f.Yields+o.Yields, f.Pending+o.Pending, f.Recent+o.Recent
}

// Filling surveys a store, in any role. It may read the log to find the start of the period.
func (s *Store) Filling(period time.Duration) (f Filling) {
	ends := []segment.LSN{max(s.Log.Find(time.UnixMilli(s.cfg.Now()).Add(-period)), 1) - 1, claims.End}
	f.Yields = s.Log.TotalsFrom(0).Bytes
	for _, h := range s.Hosts() {
		for q := range h.QueuesInTurn {
			if !hasLocalBytes(q) {
				for level := range q.Levels() {
					f.Yields -= liveBytesOf(level)
				}
				continue
			}
			var shares [2]index.Share
			for level := range q.Levels() {
				level.Spread(ends, shares[:])
			}
			t := q.AsStream().Tiering() // its sizes include the records' overhead
			f.Add(Filling{-t.LocalBytes(), t.Pending(), min(shares[1].Bytes, t.Pending())})
		}
	}
	f.Yields = max(f.Yields, 0)
	return f
}
