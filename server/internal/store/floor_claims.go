package store

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// promisedClaims returns the claims of a history.
//
// Files with pinned records are freed by compaction, which needs the journal and a little space. A disk that is too full for those
// would stay full for good, so the pins then give way. In a cluster only the audit trail does: a restore may name any pinned message.
func (h *HistoryFloor) promisedClaims(kept *state.History) []claims.Claim {
	all := []claims.Claim{claims.From(claims.History, kept.Floor)}
	for _, hold := range kept.Holds {
		all = append(all, claims.Claim{Owner: claims.Removal, Range: hold.Range})
	}
	for _, record := range h.unfinishedErasures(kept) {
		all = append(all, claims.Claim{Owner: claims.Erasure, Range: segment.Range{From: record, To: record}})
	}
	stuck := h.disk.isStuck()
	if stuck && h.cfg.Term.Cluster() == nil && !h.state.Follows() {
		return all
	}
	return slices.DeleteFunc(claims.AppendPins(all, &kept.Pins), func(c claims.Claim) bool { return stuck && c.Owner == claims.Audit })
}

// allClaims returns the claims on a store's log, except those of its queues, which take a scan, and of a copy, which the log enforces itself.
func (h *HistoryFloor) allClaims(kept *state.History) []claims.Claim {
	all := append(h.promisedClaims(kept), claims.From(claims.Recovery, h.state.Index.Mark()+1))
	if from := h.log.KeptFrom(); from != claims.End {
		all = append(all, claims.From(claims.Follower, from))
	}
	return all
}

// regroupableBelow returns the first record whose file must keep its batches. Followers and a continuous backup are sent batches, and a
// follower may become the leader that sends them. A member's start reads the batch headers after the checkpoint.
func (h *HistoryFloor) regroupableBelow() segment.LSN {
	below := min(h.state.Index.Mark()+1, h.log.KeptFrom())
	if c := h.cfg.Term.Cluster(); c != nil && h.state.Follows() {
		return min(below, c.LeaderSendsFrom())
	}
	return min(below, h.uploadsFrom())
}
