package consensus

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Config describes a [Gate].
type Config struct {
	ID              uint64
	ElectionTimeout time.Duration
	MaxMessageSize  uint64 // of the entries in one MsgApp
	Host            Host
	Logger          *slog.Logger
	Steps           *atomic.Uint64 // counts the inputs
}

// Gate is one member's raft. The caller must serialize all calls. Input is ignored unless the gate is running.
type Gate struct {
	cfg     Config
	raft    *raft.RawNode // nil unless the gate is running
	driving bool          // drive is on the stack
	out     []*pb.Message // reused for each Output

	term, lead, commit uint64

	now          time.Time // the latest time that the caller has given
	startedAt    time.Time
	beatAt       time.Time // when the last heartbeat of a leader arrived
	beat         bool      // raft has sent a heartbeat in this tick
	abstainUntil time.Time

	election  election
	rival     rival
	shortfall *shortfall // nil unless the log has lost its last entries
}

// New returns a gate that is not running yet.
func New(cfg Config) *Gate {
	term, _ := cfg.Host.StoredVote()
	return &Gate{cfg: cfg, term: term, election: election{term: term}}
}

// Start starts raft on a storage whose entries are applied up to an index.
func (g *Gate) Start(now time.Time, storage raft.Storage, applied uint64) (err error) {
	g.now, g.startedAt = now, now
	g.raft, err = raft.NewRawNode(&raft.Config{
		ID: g.cfg.ID, Storage: storage, Applied: applied, Logger: raftLogger{g.cfg.Logger},
		ElectionTick: ElectionTicks, HeartbeatTick: HeartbeatTicks, MaxSizePerMsg: g.cfg.MaxMessageSize, MaxInflightMsgs: 512,
		AsyncStorageWrites: true, PreVote: true, CheckQuorum: true, StepDownOnRemoval: true, DisableProposalForwarding: true,
		// The log has a change before raft sees it, so raft must not turn it into an empty entry.
		DisableConfChangeValidation: true,
	})
	return err
}

// Stop ends raft.
func (g *Gate) Stop() { g.raft = nil }

// Running reports whether the gate has started, and has neither stopped nor failed.
func (g *Gate) Running() bool { return g.raft != nil }

// Term returns the current term.
func (g *Gate) Term() uint64 { return g.term }

// Leader returns the leader's id, or 0.
func (g *Gate) Leader() uint64 { return g.lead }

// Commit returns the commit index.
func (g *Gate) Commit() uint64 { return g.commit }

// BeatAt returns when the last heartbeat of a leader arrived.
func (g *Gate) BeatAt() time.Time { return g.beatAt }

// Receive takes a message from another node that carries neither entries nor a snapshot.
func (g *Gate) Receive(now time.Time, m *pb.Message) {
	g.now = now
	switch kind := m.GetType(); {
	case kind == pb.MsgHeartbeat && m.GetTerm() >= g.term:
		g.beatAt = now
	case (kind == pb.MsgVote || kind == pb.MsgPreVote) && now.Sub(g.startedAt) < g.cfg.ElectionTimeout && len(m.Context) == 0:
		return // before its restart this node may have renewed a lease
	case kind == pb.MsgPreVote && !g.election.storing.IsZero():
		return // the answer would wait for the disk, and then depose the winner of the current election
	case kind == pb.MsgPreVote && g.expectsVotes():
		return // the sender has a faster disk and has given up early; its vote for this node may be on the way
	}
	if !g.risksLoss(m) && !g.rival.goesFirst(now, m) {
		g.Step(m)
	}
}

// Step takes a message to which no rule applies: entries, a snapshot, or a response of this node's storage.
func (g *Gate) Step(m *pb.Message) {
	g.drive(func() { _ = g.raft.Step(m) }) // an error only says that the sender is no member
}

// Propose appends entries on the leader.
func (g *Gate) Propose(entries []*pb.Entry) (err error) {
	g.drive(func() { err = g.raft.Step(&pb.Message{Type: pb.MsgProp.Enum(), From: new(g.cfg.ID), Entries: entries}) })
	return err
}

// Campaign asks for pre-votes, unless a real election is under way.
func (g *Gate) Campaign() {
	g.drive(func() {
		if g.raft.BasicStatus().RaftState != raft.StateCandidate {
			_ = g.raft.Campaign() // a failure shows as the lack of a leader
		}
	})
}

// ForgetLeader makes a learner forget its leader, which only a voter does by itself.
func (g *Gate) ForgetLeader() { g.drive(func() { _ = g.raft.ForgetLeader() }) }

// Transfer begins a transfer of the leadership. Raft gives it up after an election timeout.
func (g *Gate) Transfer(to uint64) { g.drive(func() { g.raft.TransferLeader(to) }) }

// ApplyChange applies a committed change of the members.
func (g *Gate) ApplyChange(c pb.ConfChangeI) { g.drive(func() { g.raft.ApplyConfChange(c) }) }

// ReportUnreachable tells a leader that entries for a follower were lost.
func (g *Gate) ReportUnreachable(id uint64) { g.drive(func() { g.raft.ReportUnreachable(id) }) }

// ReportSnapshot tells a leader how sending a snapshot has ended.
func (g *Gate) ReportSnapshot(id uint64, result raft.SnapshotStatus) {
	g.drive(func() { g.raft.ReportSnapshot(id, result) })
}

// Progress yields what a leader knows of each member's log.
func (g *Gate) Progress(yield func(id uint64, progress tracker.Progress) bool) {
	if more := true; g.raft != nil {
		g.raft.WithProgress(func(id uint64, _ raft.ProgressType, progress tracker.Progress) { more = more && yield(id, progress) })
	}
}

// drive calls input, which gives raft something, and emits all that raft produces. Raft panics when it finds an invariant broken.
func (g *Gate) drive(input func()) {
	if g.raft == nil {
		return
	}
	if g.driving { // the outer call emits the results
		input()
		return
	}
	g.driving = true
	g.cfg.Steps.Add(1)
	defer func() {
		g.driving = false
		if p := recover(); p != nil {
			g.Stop()
			g.cfg.Host.Fail(fmt.Errorf("internal error in replication: %v", p))
		}
	}()
	for input(); g.raft.HasReady(); {
		ready := g.raft.Ready()
		if ready.HardState != nil {
			g.term, g.commit = ready.GetTerm(), ready.GetCommit()
		}
		if ready.SoftState != nil {
			g.lead = ready.Lead
		}
		g.collect(ready.Messages)
		g.cfg.Host.Emit(Output{RoleMayDiffer: ready.SoftState != nil || ready.MustSync, Messages: g.out})
		clear(g.out)
	}
}

// collect fills out with raft's messages, as the rules change them.
func (g *Gate) collect(messages []*pb.Message) {
	g.out = g.out[:0]
	var requests []*pb.Message
	for _, m := range messages {
		switch kind := m.GetType(); {
		case kind == pb.MsgVote:
			requests = append(requests, m)
			continue
		case kind == pb.MsgPreVote && g.now.Before(g.abstainUntil):
			continue
		case kind == pb.MsgStorageAppend:
			m.Responses = append(g.grantPreVotes(m.Responses), requests...)
		case kind == pb.MsgHeartbeat:
			g.beat = true
		}
		g.out = append(g.out, m)
	}
}

func message(kind pb.MessageType, from, to, term uint64) *pb.Message {
	return &pb.Message{Type: kind.Enum(), From: &from, To: &to, Term: &term}
}
