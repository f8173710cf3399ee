package consensus_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/millrace-mq/millrace/server/internal/cluster/consensus"
)

const (
	timeout    = 600 * time.Millisecond
	tickLength = timeout / consensus.ElectionTicks
)

// elected makes node 2 the leader of term 2.
const elected = `
	campaign                -> PreVote 1, PreVote 3
	from 1 PreVoteResp 2    ->
	sync                    -> Vote 1, Vote 3
	from 1 VoteResp 2       -> App 1, App 3
	sync                    ->`

// Each transcript is of node 2 of three, which starts in term 1 with a log of five entries. A line has an input, and the kinds and
// recipients of the messages that follow, without repeats. A received message has its sender, kind, term and index.
var transcripts = map[string]string{
	"requests for votes wait for the disk, and so does the election": `
		campaign             -> PreVote 1, PreVote 3
		from 1 PreVoteResp 2 ->
		wait 2s              ->
		from 3 PreVote 3 5   ->
		sync                 -> Vote 1, Vote 3
		wait 3s              ->
		wait 3s              -> PreVote 1, PreVote 3`,
	"a candidate that waits for votes grants no pre-vote": `
		campaign             -> PreVote 1, PreVote 3
		from 1 PreVoteResp 2 ->
		wait 2s              ->
		sync                 -> Vote 1, Vote 3
		wait 200ms           ->
		from 3 PreVote 3 5   ->
		sleep 5s             ->
		from 3 PreVote 3 5   -> PreVoteResp 3`,
	"no votes just after a start, and pre-votes do not wait for the disk": `
		from 1 PreVote 2 5 ->
		from 1 Vote 2 5    ->
		sync               ->
		sleep 1s           ->
		from 1 PreVote 2 5 -> PreVoteResp 1
		from 1 Vote 2 5    ->
		sync               -> VoteResp 1`,
	"the rival with the higher id goes first, for a while": `
		sleep 1s             ->
		campaign             -> PreVote 1, PreVote 3
		from 3 PreVote 2 5   -> PreVoteResp 3
		from 3 PreVoteResp 2 ->
		sync                 ->
		sleep 1s             ->
		from 3 PreVoteResp 2 ->
		sync                 -> Vote 1, Vote 3`,
	"a silent leader gets more time": `
		from 1 Heartbeat 1 -> HeartbeatResp 1
		wait 3s            ->
		wait 2s            -> PreVote 1, PreVote 3`,
	"a disconnected leader does not": `
		from 1 Heartbeat 1 -> HeartbeatResp 1
		disconnect         ->
		wait 1200ms        -> PreVote 1, PreVote 3`,
	"a leader waits for silent followers": elected + `
		wait 3s    -> Heartbeat 1, Heartbeat 3, App 1, App 3
		leader     -> 2
		disconnect ->
		wait 4s    -> Heartbeat 1, Heartbeat 3, PreVote 1, PreVote 3
		leader     -> 0`,
	"a leader resigns and abstains": elected + `
		resign 3 -> HeartbeatResp 1, TimeoutNow 3
		leader   -> 0
		sync     ->
		wait 4s  ->
		wait 3s  -> PreVote 1, PreVote 3`,
	"a node that has lost entries votes as if it had them": `
		mark 9               ->
		sleep 1s             ->
		from 1 PreVote 2 7   ->
		from 1 TimeoutNow 1  ->
		campaign             -> PreVote 1, PreVote 3
		from 1 PreVoteResp 2 ->
		sync                 ->
		from 3 PreVote 2 9   -> PreVoteResp 3`,
	"unless no voter has them": `
		mark 9             ->
		sleep 1s           ->
		from 1 PreVote 2 7 ->
		from 3 PreVote 2 6 ->
		from 1 PreVote 2 7 -> PreVoteResp 1`,
	"a broken invariant stops the gate": `
		from 1 Heartbeat 1 99 -> failed
		campaign              ->`,
}

func TestTranscripts(t *testing.T) {
	for name, text := range transcripts {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			for line := range strings.Lines(strings.TrimSpace(text)) {
				input, want, _ := strings.Cut(line, "->")
				n.sent = nil
				n.play(t, strings.TrimSpace(input))
				if got := strings.Join(n.sent, ", "); got != strings.TrimSpace(want) {
					t.Fatalf("%s\ngot: %s", strings.TrimSpace(line), got)
				}
			}
		})
	}
}

// node is a host whose disk and clock move only when the transcript says so.
type node struct {
	gate       *consensus.Gate
	storage    *raft.MemoryStorage
	now        time.Time
	link       consensus.Link
	term, vote uint64
	writes     []*pb.Message
	sent       []string
}

func newNode(t *testing.T) *node {
	n := &node{storage: raft.NewMemoryStorage(), now: time.Unix(1000, 0), term: 1}
	n.link = consensus.Link{Incoming: true, Outgoing: true, Leads: true, AnsweredAt: n.now}
	term, index := new(uint64(1)), new(uint64(5))
	check(t, n.storage.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Term: term, Index: index, ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}))
	check(t, n.storage.SetHardState(&pb.HardState{Term: term, Commit: index}))
	n.gate = consensus.New(consensus.Config{
		ID: 2, ElectionTimeout: timeout, MaxMessageSize: 1024, Host: n, Logger: slog.New(slog.DiscardHandler), Steps: new(atomic.Uint64),
	})
	check(t, n.gate.Start(n.now, n.storage, *index))
	return n
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (n *node) play(t *testing.T, input string) {
	verb, rest, _ := strings.Cut(input, " ")
	var number, term, index uint64
	var kind string
	_, _ = fmt.Sscan(rest, &number, &kind, &term, &index) // each verb has some of them
	d, _ := time.ParseDuration(rest)
	switch verb {
	case "from":
		n.gate.Receive(n.now, &pb.Message{
			Type: pb.MessageType(pb.MessageType_value["Msg"+kind]).Enum(), From: &number, To: new(uint64(2)),
			Term: &term, LogTerm: new(uint64(1)), Index: &index, Commit: &index,
		})
	case "sleep":
		n.now = n.now.Add(d)
	case "wait":
		for range d / tickLength {
			n.now = n.now.Add(tickLength)
			n.gate.Tick(consensus.Tick{Now: n.now})
		}
	case "sync":
		n.sync(t)
	case "campaign":
		n.gate.Campaign()
	case "resign":
		n.gate.Abstain(n.now)
		n.gate.Resign(number)
	case "mark":
		n.gate.CheckMark(consensus.Position{Term: 1, Index: number})
	case "disconnect":
		n.link = consensus.Link{}
	case "leader":
		n.sent = []string{fmt.Sprint(n.gate.Leader())}
	default:
		t.Fatalf("unknown input %q", input)
	}
}

func (n *node) sync(t *testing.T) {
	for ; len(n.writes) > 0; n.writes = n.writes[1:] {
		w := n.writes[0]
		check(t, n.storage.Append(w.Entries))
		if w.GetTerm() != 0 {
			n.term, n.vote = w.GetTerm(), w.GetVote()
		}
		n.Emit(consensus.Output{Messages: w.Responses})
	}
}

func (n *node) Emit(out consensus.Output) {
	for _, m := range out.Messages {
		switch text := fmt.Sprint(strings.TrimPrefix(m.GetType().String(), "Msg"), " ", m.GetTo()); {
		case m.GetType() == pb.MsgStorageAppend:
			n.writes = append(n.writes, m)
		case m.GetTo() == 2:
			n.gate.Step(m)
		case !slices.Contains(n.sent, text):
			n.sent = append(n.sent, text)
		}
	}
}

func (n *node) Fail(error)                      { n.sent = append(n.sent, "failed") }
func (n *node) StoredVote() (term, vote uint64) { return n.term, n.vote }
func (n *node) Synced() consensus.Position      { return consensus.Position{Term: 1, Index: 5} }
func (n *node) Leased() bool                    { return false }
func (n *node) Link(uint64) consensus.Link      { return n.link }

func (n *node) Members() []consensus.Member {
	return []consensus.Member{{ID: 1, Voter: true}, {ID: 3, Voter: true}}
}
