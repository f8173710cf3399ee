package directory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// message is both the question and the answer of an exchange between two nodes.
type message struct {
	// Has is the sender's revision. In an answer, Held is a revision that all groups led by the sender hold.
	Has  access.Revision `json:"has"`
	Held access.Revision `json:"held"`
	// Changes, if there are any, turn the revision Base into Has. A zero Base is the empty state.
	Base    access.Revision `json:"base"`
	Changes [][]byte        `json:"changes,omitempty"`
}

// peer is what a view knows of another node. The view's lock guards it.
type peer struct {
	name        string
	has, held   access.Revision
	started     bool // Run has a goroutine for it
	answered    bool // has is known
	unreachable bool // an exchange has failed or the cluster has found the node down, and the node has neither asked nor answered since
	// An exchange is due while done is less than wanted.
	wanted, done int
}

const (
	// askTimeout limits one exchange, which may carry a large directory. No change waits for it: see [View.markDown]. holdTimeout limits
	// the part in which the other node waits for its groups.
	askTimeout  = 30 * time.Second
	holdTimeout = time.Second
)

// Run keeps this node and the others up to date with each other, until ctx ends.
func (v *View) Run(ctx context.Context) {
	var running sync.WaitGroup
	v.await(ctx, func() bool {
		for _, p := range v.mu.peers {
			if !p.started {
				p.started = true
				running.Go(func() { v.keepInStep(ctx, p) })
			}
		}
		return false
	})
	running.Wait()
}

// keepInStep runs the exchanges with a node, until ctx ends or SetPeers drops the node.
func (v *View) keepInStep(ctx context.Context, p *peer) {
	dropped := false
	due := func() bool {
		dropped = v.mu.peers[p.name] != p
		return dropped || p.done < p.wanted || !p.held.Covers(v.revision()) && v.Control() != nil
	}
	for ctx.Err() == nil && v.await(ctx, due) && !dropped {
		if !v.exchange(ctx, p) {
			chans.Sleep(ctx, retryPause)
		}
	}
}

// Refresh asks all nodes for a newer revision. It returns when they have answered or failed, or when ctx ends. The answer of the node
// with the name decisive, which leads group 0, is enough.
func (v *View) Refresh(ctx context.Context, decisive string) {
	wanted := make(map[*peer]int)
	v.mu.Lock()
	for _, p := range v.mu.peers {
		p.wanted++
		wanted[p] = p.wanted
	}
	v.notifyLocked()
	v.mu.Unlock()
	v.await(ctx, func() bool {
		all := true
		for p, n := range wanted {
			if p.name == decisive && p.done >= n && !p.unreachable {
				return true
			}
			all = all && (p.done >= n || v.mu.peers[p.name] != p)
		}
		return all
	})
}

// exchange sends one request to a node, and reports whether either side made progress.
func (v *View) exchange(ctx context.Context, p *peer) (progress bool) {
	v.mu.Lock()
	before := *p
	v.mu.Unlock()
	question := message{Has: v.revision()}
	if before.answered {
		question = v.messageFor(before.has)
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	text, _ := json.Marshal(question) // numbers, strings and bytes
	var answer message
	text, err := v.cfg.Ask(ctx, p.name, text)
	if err == nil {
		answer, err = v.take(text)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	defer v.notifyLocked()
	if p.done, p.unreachable = before.wanted, err != nil; err != nil {
		if v.Control() == nil || !p.answered { // it may be the only node with a newer revision
			p.wanted++
		}
		return false
	}
	p.has, p.held, p.answered = answer.Has, answer.Held, true
	if !v.revision().Covers(answer.Has) && answer.Has.Record != 0 { // this node is not a member yet
		p.wanted++
		return false
	}
	return !before.answered || p.has != before.has || p.held != before.held || before.done < before.wanted
}

// Answer handles a message from another node.
func (v *View) Answer(ctx context.Context, from string, text []byte) ([]byte, error) {
	question, err := v.take(text)
	if err != nil {
		return nil, err
	}
	v.mu.Lock()
	if p := v.mu.peers[from]; p != nil { // it may be about to lead, so the next change must wait for it
		p.unreachable = false
	}
	v.mu.Unlock()
	answer := v.messageFor(question.Has)
	if answer.Has != question.Has { // answer at once; the other node asks again if it needs Held
		return json.Marshal(answer)
	}
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	if v.await(ctx, func() bool { return v.heldLocked(answer.Has) }) {
		answer.Held = answer.Has
	}
	return json.Marshal(answer)
}

// messageFor returns the message for a node that has a revision.
func (v *View) messageFor(theirs access.Revision) message {
	s := v.control.State()
	m := message{Has: s.Revision()}
	if m.Has.Record == 0 || theirs.Covers(m.Has) {
		return m
	}
	base := v.recentState(theirs)
	if base == nil {
		base = new(access.State)
	}
	m.Base, m.Changes = base.Revision(), Encode(access.Diff(base, s))
	return m
}

// recentState returns the state of a revision, or nil.
func (v *View) recentState(r access.Revision) *access.State {
	if r == (access.Revision{}) {
		return new(access.State)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, s := range v.mu.recent {
		if s.Revision() == r {
			return s
		}
	}
	return nil
}

// take decodes a message, and offers the revision in it. It ignores changes whose base this node lacks: the sender learns that from Has.
func (v *View) take(text []byte) (m message, err error) {
	if err := json.Unmarshal(text, &m); err != nil {
		return m, fmt.Errorf("message about the directory: %w", err)
	}
	base := v.recentState(m.Base)
	if len(m.Changes) == 0 || base == nil || v.revision().Covers(m.Has) {
		return m, nil
	}
	changes, err := Decode(m.Changes)
	if err != nil {
		return m, err
	}
	s, err := base.With(changes...)
	if err != nil {
		return m, err
	}
	if s.Revision() != m.Has {
		return m, errors.New("the changes to the directory do not lead to the revision that they state")
	}
	v.Offer(s)
	return m, nil
}

// Encode returns changes in the form in which they are sent to other nodes.
func Encode(changes []access.Change) [][]byte {
	encoded := make([][]byte, len(changes))
	for i, c := range changes {
		encoded[i] = access.Encode(c).Raw()
	}
	return encoded
}

// Decode is the inverse of Encode.
func Decode(encoded [][]byte) ([]access.Change, error) {
	changes := make([]access.Change, len(encoded))
	for i, raw := range encoded {
		table, err := amqp.RawTable(raw).Decode()
		if err == nil {
			changes[i], err = access.Decode(table)
		}
		if err != nil {
			return nil, fmt.Errorf("change to the directory: %w", err)
		}
	}
	return changes, nil
}
