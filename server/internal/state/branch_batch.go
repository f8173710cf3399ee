package state

import (
	"encoding/binary"
	"errors"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A batch changes branches in steps. Each step is checked when it is staged, and again under the append lock if the table has changed
// since. The table changes before that lock is released, so two batches cannot both decide a branch. A step that has lost such a race keeps
// its places in the batch, but its records become void.

// ErrBranchChanged refuses an exact batch, one of whose branches another batch has changed. The caller may stage it again.
var ErrBranchChanged = errors.New("a branch has changed")

// stepBytes estimates the memory of a step, and keepSteps is the largest number of them that a batch keeps room for.
const (
	stepBytes = 256
	keepSteps = 4 << 10
)

// branchStep is one change of a branch in a batch.
type branchStep struct {
	branchChange
	from, place int  // its records are those from from to place, where its own is
	previous    int  // of a held message: the batch's previous one of the branch, as an index plus 1
	void        bool // it changes nothing
	lost        bool // and must not be confirmed
}

// stagedBranch is what a batch's steps have done to a branch.
type stagedBranch struct {
	opened   bool
	outcome  Outcome
	messages int32
	bytes    int64
	first    int // the step that opened it, as an index
	last     int // the last held message, as an index plus 1
}

// branchSteps is a batch's part in the branches.
type branchSteps struct {
	steps    []branchStep
	staged   map[BranchID]stagedBranch
	opened   int    // branches that the steps add to the table
	changes  uint64 // the host's branches.changes when all steps were valid
	promised int32  // how many messages the branch of a prepare will have
	exact    bool   // a lost race refuses the batch
	room     bool   // the host had memory for more branches
	claimed  bool   // a commit has claimed keys for deduplication
	voiding  map[int]bool

	// Scratch.
	record        schema.BranchRecord
	wrapper, copy message.Message
	head, header  []byte
	pieces        [][]byte
	read          []byte
	keep          func(segment.Record) error // appends to read
	messages      []heldCopy
}

func newBranchSteps() *branchSteps {
	s := &branchSteps{staged: make(map[BranchID]stagedBranch)}
	s.keep = func(r segment.Record) error {
		s.read = append(s.read, r...)
		return nil
	}
	return s
}

func (s *branchSteps) reset() {
	const keepBytes = 64 << 10
	clear(s.steps)
	clear(s.staged)
	s.steps, s.opened, s.promised, s.exact, s.room = s.steps[:0], 0, 0, false, false
	s.claimed = false
	if cap(s.read) > keepBytes || cap(s.head) > keepBytes {
		s.read, s.head, s.record = nil, nil, schema.BranchRecord{}
	}
}

// branchView is a branch as it would be after the steps so far.
type branchView struct {
	stagedBranch
	stored *branch // nil if the table does not have it
}

func (v *branchView) known() bool { return v.stored != nil || v.opened }

func (v *branchView) ended() Outcome {
	if v.outcome == Undecided && v.stored != nil {
		return v.stored.outcome
	}
	return v.outcome
}

// size returns the branch's messages and their bytes.
func (v *branchView) size() (messages int32, bytes int64) {
	if v.stored == nil {
		return v.messages, v.bytes
	}
	return v.messages + v.stored.messages, v.bytes + v.stored.bytes
}

// record returns the branch's first record, or 0 if the log does not have it yet.
func (v *branchView) record() segment.LSN {
	if v.stored == nil {
		return 0
	}
	return v.stored.record
}

// viewLocked looks at a branch before a step is staged. The state lock is held.
func (b *Batch) viewLocked(h *Host, id BranchID) branchView {
	if b.branches == nil {
		b.branches = newBranchSteps()
	}
	s := b.branches
	if len(s.steps) == 0 {
		s.changes = h.Branches.changes
	}
	return branchView{s.staged[id], h.Branches.find(id)}
}

// note adds the effect of step i to the view that preceded it.
func (s *branchSteps) note(i int, v *branchView) {
	step := &s.steps[i]
	if !v.known() {
		v.opened, v.first = true, i
		s.opened++
	}
	switch step.kind {
	case schema.BranchHeld:
		step.previous, v.last = v.last, i+1
		v.messages, v.bytes = v.messages+1, v.bytes+step.bytes
	case schema.BranchCommitted, schema.BranchRolledBack:
		v.outcome = outcomeOf(step.kind)
		s.opened--
	}
	s.staged[step.id] = v.stagedBranch
}

// branchKeys are the routing keys of the records, by kind.
var branchKeys = func() (keys [schema.BranchForgotten + 1]amqp.Keys) {
	for kind := range keys {
		keys[kind] = amqp.MakeKeys("", schema.BranchKind(kind).String())
	}
	return keys
}()

// The content headers of branch records, with a body size of 0, and of void records.
var (
	branchHeader = amqp.AppendHeader(nil, 0, &amqp.Properties{DeliveryMode: amqp.Persistent})
	voidHeader   = amqp.AppendHeader(nil, 0, &amqp.Properties{})
)

// addStep adds the record in branchSteps.record, which ends with body. The step's earlier records begin at from.
func (b *Batch) addStep(h *Host, c *branchChange, v *branchView, from int, body [][]byte) {
	const bodySizeAt = 4 // in a content header
	s := b.branches
	s.record.Kind, s.record.ID = c.kind, c.id
	s.head = s.record.AppendTo(s.head[:0])
	s.pieces = append(append(s.pieces[:0], s.head), body...)
	s.header = append(s.header[:0], branchHeader...)
	p := &s.wrapper
	*p = message.Message{Keys: branchKeys[c.kind], Body: s.pieces, Time: c.at, Expiration: -1}
	binary.BigEndian.PutUint64(s.header[bodySizeAt:], uint64(p.Size()))
	p.Header.DeliveryMode, p.Header.Raw = amqp.Persistent, s.header
	b.Publish(h, p, h.Branches.route.Load())
	clear(s.pieces)
	s.record.Keys, s.record.Header, s.record.Body, s.record.Accepted = nil, nil, nil, nil
	s.steps = append(s.steps, branchStep{branchChange: *c, from: from, place: len(b.publishes) - 1})
	s.note(len(s.steps)-1, v)
}

// inBranchStep reports whether the record at a place belongs to one of the batch's steps.
func (b *Batch) inBranchStep(place int) bool {
	if b.branches == nil {
		return false
	}
	steps := b.branches.steps
	i := sort.Search(len(steps), func(i int) bool { return steps[i].place >= place })
	return i < len(steps) && steps[i].from <= place
}

// addRepeat adds a void record for a decision that has been made before. A confirm that waits for that record waits for the decision too.
func (b *Batch) addRepeat(h *Host, c *branchChange) {
	place := len(b.publishes)
	b.publishes = append(b.publishes, h.voidPublish())
	b.writeVoid(h, c.at)
	b.branches.steps = append(b.branches.steps, branchStep{branchChange: *c, from: place, place: place, void: true})
}

func (h *Host) voidPublish() publish {
	return publish{h.Branches.route.Load().Queues, queue.Message{Transient: true, Expiration: -1}}
}

func (b *Batch) writeVoid(h *Host, at int64) {
	b.BeginPublish(&segment.PublishHead{
		Flags: segment.FlagTransient, Time: at, VHost: h.ID, Queues: h.Branches.route.Load().ids, Keys: branchKeys[0], Header: voidHeader,
	})
	b.EndPublish()
}

// BranchSteps returns how many changes of branches the batch has.
func (b *Batch) BranchSteps() int {
	if b.branches == nil {
		return 0
	}
	return len(b.branches.steps)
}

// MustEnd reports whether the batch must be committed before it takes another message. That is so once a commit has claimed keys for
// deduplication: a later message could be dropped as its duplicate, and would be lost if the commit then lost a race.
func (b *Batch) MustEnd() bool { return b.branches != nil && b.branches.claimed }

// Lost reports whether Commit has left out a step, counted from 0, because another batch had changed its branch.
func (b *Batch) Lost(step int) bool { return b.branches.steps[step].lost }

// checkBranches refuses the batch if one of its steps is no longer valid. The append lock is held.
func (b *Batch) checkBranches(h *Host) error {
	s := b.branches
	if s.changes == h.Branches.changes && !h.Topology.Deleted {
		return nil
	}
	h.LockQueues()
	defer h.UnlockQuiet()
	clear(s.staged)
	s.changes, s.opened = h.Branches.changes, 0
	var err error
	for i := range s.steps {
		step := &s.steps[i]
		if step.lost {
			continue
		}
		v := branchView{s.staged[step.id], h.Branches.find(step.id)}
		if !step.void && !h.Topology.Deleted && step.fits(&v) {
			s.note(i, &v)
			continue
		}
		outcome := outcomeOf(step.kind)
		if step.lost = outcome == Undecided || outcome != v.ended(); !step.void {
			step.void, err = true, ErrBranchChanged
			s.markVoid(step)
		}
	}
	return err
}

// fits reports whether a step can follow what has happened to its branch.
func (step *branchStep) fits(v *branchView) bool {
	switch step.kind {
	case schema.BranchPrepared:
		return !v.known()
	case schema.BranchHeld:
		return v.ended() == Undecided
	case schema.BranchChecked:
		return v.ended() == Undecided && v.record() == step.record
	case schema.BranchForgotten:
		return v.ended() != Undecided && v.record() == step.record
	}
	messages, _ := v.size()
	return v.ended() == Undecided && v.record() == step.record && messages == step.messages
}

func (s *branchSteps) markVoid(step *branchStep) {
	if s.voiding == nil {
		s.voiding = make(map[int]bool)
	}
	for place := step.from; place <= step.place; place++ {
		s.voiding[place] = true
	}
}

// dropLosers handles ErrBranchChanged, and reports whether the batch can be appended again.
func (b *Batch) dropLosers(h *Host) bool {
	s := b.branches
	defer func() { s.voiding = nil }()
	if s.exact {
		return false
	}
	for place := range s.voiding {
		b.publishes[place] = h.voidPublish()
	}
	if cs := b.claims; cs != nil {
		cs.undecide()
		cs.staged = slices.DeleteFunc(cs.staged, func(c claim) bool { return s.voiding[int(c.place)] })
		for place := range s.voiding {
			delete(cs.dropped, int32(place))
		}
	}
	b.rewrite(h, b.Count())
	return true
}

// applyBranches applies the steps. The state lock is held, and has been since the append.
func (b *Batch) applyBranches(h *Host) {
	if h.Branches.queue().Deleted() {
		return
	}
	steps := b.branches.steps
	for i := range steps {
		step := &steps[i]
		if !step.void {
			h.Branches.apply(&step.branchChange, b.first+segment.LSN(step.place))
			continue
		}
		for place := step.from; place <= step.place; place++ {
			h.Branches.queue().Discard(b.first + segment.LSN(place))
		}
	}
	h.Branches.settle(steps[len(steps)-1].at)
}
