package past

import (
	"cmp"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ready returns the ready messages that the target's queue keeps in the restore.
func (t *Target) ready(h History) (*roaring64.Bitmap, error) {
	from := segment.LSN(1)
	if t.Cut != nil {
		from = t.Cut.record
	}
	live, err := h.live(t.Queue, from, h.Log.Barrier())
	if err != nil {
		return nil, err
	}
	return h.choose(t.Queue, live, t.Queue.IsReady)
}

// displace returns the queued messages that the length limits drop if all restored messages enter the queue.
func (r room) displace(h History, messages *state.Messages) (dropped queue.Load, err error) {
	if !r.Displaces || r.Rules.MaxLength < 0 && r.Rules.MaxBytes < 0 {
		return dropped, nil
	}
	type candidate struct {
		lsn    segment.LSN
		size   uint32
		rank   uint8
		queued bool
	}
	var all []candidate
	for m := range messages.All {
		if r.Rules.Limits(&m, r.Now) {
			all = append(all, candidate{m.LSN, m.Size, r.Rules.DropRank(&r.Queue.Declaration, &m), false})
			r.messages, r.bytes = r.messages+1, r.bytes+int64(m.Size)
		}
	}
	if r.Rules.Allows(r.messages, r.bytes) {
		return dropped, nil
	}
	ready, err := r.ready(h)
	if err != nil || ready.IsEmpty() {
		return dropped, err
	}
	err = h.messages(segment.LSN(ready.Minimum()), segment.LSN(ready.Maximum()), func(p *published) error {
		if ready.Contains(uint64(p.LSN)) {
			all = append(all, candidate{p.LSN, p.Size, r.Rules.DropRank(&r.Queue.Declaration, &p.Restored), true})
		}
		return nil
	})
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.lsn, b.lsn)) })
	for ; len(all) > 0 && !r.Rules.Allows(r.messages, r.bytes); all = all[1:] {
		r.messages, r.bytes = r.messages-1, r.bytes-int64(all[0].size)
		if all[0].queued {
			dropped = dropped.Plus(queue.Load{Messages: 1, Bytes: int64(all[0].size)})
		}
	}
	return dropped, err
}
