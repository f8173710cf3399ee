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
func (s *Store) promisedClaims(kept *state.History) []claims.Claim {
	all := []claims.Claim{claims.From(claims.History, kept.Floor)}
	for _, hold := range kept.Holds {
		all = append(all, claims.Claim{Owner: claims.Removal, Range: hold.Range})
	}
	for _, record := range s.Erasures.unfinished(kept) {
		all = append(all, claims.Claim{Owner: claims.Erasure, Range: segment.Range{From: record, To: record}})
	}
	stuck := s.isStuck()
	if stuck && s.cfg.Term.Cluster() == nil && !s.Follows() {
		return all
	}
	return slices.DeleteFunc(claims.AppendPins(all, &kept.Pins), func(c claims.Claim) bool { return stuck && c.Owner == claims.Audit })
}

// allClaims returns the claims on a store's log, except those of its queues, which take a scan, and of a copy, which the log enforces itself.
func (s *Store) allClaims(kept *state.History) []claims.Claim {
	all := append(s.promisedClaims(kept), claims.From(claims.Recovery, s.Index.Mark()+1))
	if from := s.Log.KeptFrom(); from != claims.End {
		all = append(all, claims.From(claims.Follower, from))
	}
	return all
}
