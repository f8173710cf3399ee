package store

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// DiskUse says what takes the space of a log.
type DiskUse struct {
	Lacks  int64      // see HistoryReach
	Owners []OwnerUse // the largest, in descending order
	Files  []FileUse
}

// OwnerUse estimates the bytes that one owner keeps. Pins count once compaction has weighed them; until then the history or a hold has them.
type OwnerUse struct {
	Owner        claims.Owner
	VHost, Queue string // empty if the owner has none, or the name is no longer known
	Bytes        int64
}

// FileUse is a file of the log with the owners that may need its records.
type FileUse struct {
	Name string
	segment.Range
	Bytes   int64
	Claims  []claims.Owner
	Rewrite Rewrite // the first that the compactor wants, if any
}

// Rewrite says why some files are to be rewritten, and what that waits for. Delay is empty if it only waits for its turn, or is under way.
type Rewrite struct {
	segment.Range
	Reason, Delay string
}

const maxOwners = 100

var pinOwners = map[pinPurpose]claims.Owner{forAudit: claims.Audit, forUndo: claims.Undo, forHistory: claims.QueueHistory}

// DiskUse surveys the store. It reads nothing from the disk.
func (s *Store) DiskUse() DiskUse {
	files, kept := logFiles(s.Log), s.Protected()
	all := s.Floor.allClaims(&kept)
	if s.Log.HoldWanted() {
		all = append(all, claims.From(claims.Copy, 0))
	}
	use, names := DiskUse{Lacks: s.Disk.deciding(unlimited).lacks()}, pinnedNames(s.Hosts(), &kept.Pins)
	ends, shares, tiered := endsOf(files), make([]index.Share, len(files)), newTieredUse(files)
	s.queues.each(claims.End, func(h *state.Host, q *queue.Queue) {
		own := OwnerUse{Owner: claims.Queue, VHost: h.Name, Queue: q.Name}
		if _, pinned := names[q.ID]; pinned {
			names[q.ID] = own
		}
		if hasLocalBytes(q) {
			use.Owners = append(use.Owners, tiered.add(h, q)...)
			return
		}
		for level := range q.Levels() {
			level.Spread(ends, shares)
			own.Bytes += liveBytesOf(level)
		}
		if own.Bytes > 0 {
			use.Owners = append(use.Owners, own)
		}
	})
	wholeFiles := make(map[claims.Owner]int64)
	for i := range files {
		f := &files[i]
		owners := claims.Owners(all, f.records())
		if j := slices.IndexFunc(owners, claims.Owner.KeepsWholeFiles); j >= 0 {
			wholeFiles[owners[j]] += f.size
		}
		if owners = append(tiered.owners(i), owners...); shares[i].Records > 0 {
			owners = slices.Insert(owners, 0, claims.Queue)
		}
		use.Files = append(use.Files, FileUse{filepath.Base(f.path), f.records(), f.size, owners, Rewrite{}})
	}
	if all := s.Compactor.rewrites.Load(); all != nil {
		for _, w := range slices.Backward(*all) {
			for i := len(within(files, 0, w.To)) - 1; i >= 0 && files[i].first >= w.From; i-- {
				use.Files[i].Rewrite = w
			}
		}
	}
	for owner, bytes := range wholeFiles {
		use.Owners = append(use.Owners, OwnerUse{Owner: owner, Bytes: bytes})
	}
	totals := make(map[pinOwner]int64)
	for _, share := range s.Floor.pinShares(&kept) {
		totals[share.pinOwner] += share.bytes
	}
	for owner, bytes := range totals {
		use.Owners = append(use.Owners, OwnerUse{pinOwners[owner.purpose], names[owner.queue].VHost, names[owner.queue].Queue, bytes})
	}
	slices.SortFunc(use.Owners, func(a, b OwnerUse) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Queue, b.Queue))
	})
	use.Owners = slices.Clone(use.Owners[:min(len(use.Owners), maxOwners)])
	return use
}

func liveBytesOf(level *index.Queue) int64 {
	return bytesOf(index.Share{Records: int64(level.Ready() + level.InFlight()), Bytes: level.LiveBytes()})
}

// pinnedNames returns the names that a set has for its queues. A purge has none.
func pinnedNames(all []*state.Host, set *pins.Set) map[segment.QueueID]OwnerUse {
	hosts, names := make(map[uint32]string), make(map[segment.QueueID]OwnerUse)
	for _, h := range all {
		hosts[h.ID] = h.Name
	}
	for _, q := range set.Queues {
		names[q.ID] = OwnerUse{VHost: hosts[q.VHost], Queue: q.Name}
	}
	for l := range set.Active {
		names[l.Queue] = OwnerUse{VHost: hosts[l.VHost], Queue: cmp.Or(l.Name, names[l.Queue].Queue)}
	}
	return names
}
