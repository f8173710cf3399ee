package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// The entry with index 1 and term 1 stands for all that the founder's folder held before. No log has it, so an empty node always needs a
// copy.
const (
	baseIndex = 1
	baseTerm  = 1
)

// entrySize is about what an entry without data takes in raft's accounts. Raft's limits therefore bound only counts.
const entrySize = 16

// storage is raft's view of the log. Raft calls it with the replica's mutex held and panics on an unexpected error, so it answers from
// memory. Entries have no data, except for changes of the membership; senders find the batches.
type storage struct {
	hard *pb.HardState // as of the start
	conf *pb.ConfState

	compacted, last uint64 // the entries are those above compacted, up to last
	terms           []termStart
	changes         []change // in the order of their indexes
}

type termStart struct{ index, term uint64 }

func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) { return s.hard, s.conf, nil }

func (s *storage) FirstIndex() (uint64, error) { return s.compacted + 1, nil }
func (s *storage) LastIndex() (uint64, error)  { return s.last, nil }

func (s *storage) Term(index uint64) (uint64, error) {
	switch {
	case index < s.compacted:
		return 0, raft.ErrCompacted
	case index > s.last:
		return 0, raft.ErrUnavailable
	}
	for _, start := range slices.Backward(s.terms) {
		if start.index <= index {
			return start.term, nil
		}
	}
	return 0, nil // an empty node
}

func (s *storage) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	if lo <= s.compacted {
		return nil, raft.ErrCompacted
	}
	entries := make([]*pb.Entry, min(hi-lo, max(maxSize/entrySize, 1)))
	for i := range entries {
		index := lo + uint64(i)
		term, err := s.Term(index)
		if err != nil {
			return nil, err
		}
		entries[i] = newEntry(index, term, s.changeAt(index))
	}
	return entries, nil
}

// Snapshot only tells raft that a copy can be made. The sender makes it, and states its real index.
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	term, err := s.Term(s.compacted)
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(s.compacted), Term: &term}}, err
}

// changeAt returns the change of the membership that an entry makes, or nil.
func (s *storage) changeAt(index uint64) *change {
	if i, ok := slices.BinarySearchFunc(s.changes, index, func(c change, index uint64) int { return cmp.Compare(c.Index, index) }); ok {
		return &s.changes[i]
	}
	return nil
}

// newEntry returns the entry of a batch. c is nil unless it changes the membership.
func newEntry(index, term uint64, c *change) *pb.Entry {
	e := &pb.Entry{Index: &index, Term: &term}
	if c != nil {
		change := c.confChange()
		change.Context = c.payload()
		e.Type = pb.EntryConfChange.Enum()
		e.Data, _ = proto.Marshal(change) // it has no field that could fail
	}
	return e
}

// entryOf returns the entry of a stored batch.
func entryOf(b wal.Stored) (*pb.Entry, error) {
	if b.Members == nil {
		return newEntry(b.Index, b.Term, nil), nil
	}
	c, err := decodeChange(b.Index, b.Members)
	if err != nil {
		return nil, err
	}
	return newEntry(b.Index, b.Term, &c), nil
}

// append adds entries, in place of those that it has from their first index on.
func (s *storage) append(entries []*pb.Entry) error {
	if from := entries[0].GetIndex(); from <= s.last {
		s.terms = slices.DeleteFunc(s.terms, func(t termStart) bool { return t.index >= from })
		s.changes = slices.DeleteFunc(s.changes, func(c change) bool { return c.Index >= from })
	}
	for _, e := range entries {
		s.last = e.GetIndex()
		s.noteTerm(e.GetIndex(), e.GetTerm())
		if e.GetType() != pb.EntryConfChange {
			continue
		}
		var encoded pb.ConfChange
		if err := proto.Unmarshal(e.GetData(), &encoded); err != nil {
			return err
		}
		c, err := decodeChange(e.GetIndex(), encoded.GetContext())
		if err != nil {
			return err
		}
		s.changes = append(s.changes, c)
	}
	return nil
}

func (s *storage) noteTerm(index, term uint64) {
	if n := len(s.terms); n == 0 || s.terms[n-1].term != term {
		s.terms = append(s.terms, termStart{index, term})
	}
}

// foundLog is what a start reads from the log.
type foundLog struct {
	storage storage
	// committed is known to be committed, and the membership has all changes up to it.
	committed wal.Stored
	last      wal.Stored
	// tail has some of the later batches: the last one, all changes of the membership, and enough others for Safe to move in steps.
	tail []wal.Stored
}

// readLog reads terms and changes of the membership from the batch headers. mark is the last record of the checkpoint, which is committed.
func readLog(log *wal.Log, s *memberState, mark segment.LSN) (found foundLog, err error) {
	const sparse = 1024 // without an index the tail is the whole log
	starts, err := log.Starts(s.Origin)
	if err != nil {
		return found, err
	}
	// The oldest segment's first batch is committed if anything before it was deleted: see wal.Log.KeptFrom.
	oldest := wal.Stored{Index: baseIndex, Term: baseTerm, Last: s.Origin - 1}
	if len(starts) > 0 && starts[0].First != s.Origin {
		oldest = starts[0]
	}
	st := &found.storage
	st.changes = slices.Clone(s.Membership.Recent)
	st.noteTerm(oldest.Index, oldest.Term)
	for _, start := range starts {
		st.noteTerm(start.Index, start.Term)
	}
	found.committed, found.last = oldest, oldest
	var undecodable error
	err = log.Walk(max(mark, oldest.Last+1), func(b wal.Stored) bool {
		if b.Members != nil && b.Index > s.Membership.index() {
			var c change
			c, undecodable = decodeChange(b.Index, b.Members)
			st.changes = append(st.changes, c)
		}
		switch found.last = b; {
		case b.Last <= mark || b.Index <= max(s.Copied, s.Membership.index()):
			found.committed, found.tail = b, nil
		case b.Members != nil || b.Index%sparse == 0 || b.Last == log.Last():
			found.tail = append(found.tail, b)
		}
		return undecodable == nil
	})
	if err = errors.Join(err, undecodable); err != nil {
		return found, err
	}
	if found.last.Last != log.Last() || found.last.Index < max(s.Copied, s.Membership.index()) || found.last.Term > s.Term {
		return found, fmt.Errorf("the log ends with record %d, and does not fit the file %s: %w", log.Last(), memberName, segment.ErrCorrupt)
	}
	st.compacted, st.last = max(oldest.Index, s.Membership.Forgotten), found.last.Index
	// A leader makes a change only once the one before is committed. A node that forgot this could count votes by a membership that is
	// two changes old.
	commit := found.committed.Index
	if n := len(st.changes); n >= 2 {
		commit = max(commit, st.changes[n-2].Index)
	}
	st.hard, st.conf = &pb.HardState{Term: new(s.Term), Vote: new(uint64(s.Vote)), Commit: &commit}, s.Membership.confState()
	return found, nil
}
