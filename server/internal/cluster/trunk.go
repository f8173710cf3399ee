package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/chans"
)

// trunk is the connection to one node that all replicas of a hub share. Frames collect until flush sends them in one write.
type trunk struct {
	// Immutable.
	name string
	wake chan struct{}

	mu      sync.Mutex // a leaf lock
	conn    *conn      // nil while there is none
	pending []byte
	writing bool // the goroutine has something to write, so other goroutines must not write
}

// maxPending bounds the frames that wait for a node that does not read.
const maxPending = 256 << 10

// tryWriter is a connection that can write without waiting, which saves waking a goroutine.
type tryWriter interface {
	// TryWrite returns how much of p it has taken, and how many bytes it holds back. Flush sends those.
	TryWrite(p []byte) (n, unsent int)
	Flush() error
}

// trunkTo returns the trunk to a node, and starts its goroutine if it is new.
func (run *hubRun) trunkTo(name string) *trunk {
	run.mu.Lock()
	defer run.mu.Unlock()
	if i := slices.IndexFunc(run.trunks, func(t *trunk) bool { return t.name == name }); i >= 0 {
		return run.trunks[i]
	}
	t := &trunk{name: name, wake: make(chan struct{}, 1)}
	if run.trunks = append(run.trunks, t); run.ctx.Err() == nil {
		run.workers.Go(func() { t.run(run) })
	}
	return t
}

func (run *hubRun) flush() {
	run.mu.Lock()
	trunks := run.trunks
	run.mu.Unlock()
	for _, t := range trunks {
		t.flush()
	}
}

// add queues a frame. It returns false if the caller has to send it another way.
func (t *trunk) add(kind byte, to address, payload []byte) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.conn == nil {
		chans.Signal(t.wake)
		return false
	}
	at := len(t.pending)
	if at > maxPending {
		return false
	}
	t.pending = append(to.appendTo(beginFrame(t.pending, kind)), payload...)
	endFrame(t.pending[at:])
	return true
}

// flush sends the queued frames, and never waits for the other node.
func (t *trunk) flush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.pending) == 0 {
		return
	}
	if w, ok := t.conn.Conn.(tryWriter); ok && !t.writing {
		n, unsent := w.TryWrite(t.pending)
		if t.pending = slices.Delete(t.pending, 0, n); len(t.pending) == 0 && unsent == 0 {
			return
		}
	}
	t.writing = true
	chans.Signal(t.wake)
}

// run is the trunk's goroutine. It dials when a replica has found no connection.
func (t *trunk) run(run *hubRun) {
	for ok := true; ok; ok = chans.Sleep(run.ctx, reportEvery) {
		if !chans.Await(run.ctx, t.wake) {
			return
		}
		raw, err := run.dial(run.ctx, t.name)
		if err != nil { // the replicas' own connections show what is wrong
			continue
		}
		c := newConn(run.ctx, raw)
		if _, err := c.greet(greeting{For: forTrunk}); err == nil {
			t.use(c)
		} else {
			c.close()
		}
	}
}

// use offers a connection to the replicas, and does the writes that have to wait, until it breaks.
func (t *trunk) use(c *conn) {
	set := func(c *conn) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.conn, t.pending, t.writing = c, nil, false
	}
	broken := c.watchEnd(nil)
	set(c)
	defer func() {
		set(nil)
		c.close()
		<-broken
	}()
	for chans.Woken(t.wake, broken) {
		if t.write(c) != nil {
			return
		}
	}
}

func (t *trunk) write(c *conn) error {
	t.mu.Lock()
	out := t.pending
	t.pending, t.writing = nil, true
	t.mu.Unlock()
	var err error
	if w, ok := c.Conn.(tryWriter); ok {
		err = w.Flush()
	}
	if err == nil && len(out) > 0 {
		_, err = c.Write(out)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writing = false
	return err
}

// sharesLocked reports whether frames for a peer may take the trunk. That needs a visit, because the visitor flushes. It also needs the
// replica's own connection to the peer, which has checked who the peer is, and whose end tells both sides that the other has gone.
func (r *replica) sharesLocked(p *peer) bool {
	return r.visited && p.sharing.Load() != nil && len(r.cfg.Hub.all()) > 1
}

// shareLocked queues a frame for a peer on the trunk, or returns false.
func (r *replica) shareLocked(p *peer, kind byte, payload []byte) bool {
	if !r.sharesLocked(p) {
		return false
	}
	if p.trunk == nil {
		p.trunk = r.hub.trunkTo(p.name)
	}
	return p.trunk.add(kind, address{uint64(r.cfg.Group), r.id, p.id}, payload)
}

// serveTrunk reads another node's trunk, until it breaks or ctx ends.
func (h *Hub) serveTrunk(ctx context.Context, in *Incoming) {
	c := in.conn
	defer c.close()
	if !in.answer(ctx, &greeting{}) {
		return
	}
	var visited *hubRun
	last := make(lastReports)
	for buf := []byte(nil); ; {
		kind, payload, err := c.readFrame(buf)
		if err != nil {
			return
		}
		buf = payload
		r, err := h.receive(in.peer, kind, payload, last)
		if err != nil {
			return
		}
		if r != nil {
			visited = r.hub
		}
		if visited != nil && c.in.Buffered() == 0 { // all answers in one write
			visited.flush()
		}
	}
}

// lastReports has the last report of each group on a trunk. An idle group repeats its report, which is then not decoded again.
type lastReports map[uint64]decodedReport

type decodedReport struct {
	text   string
	report *report // immutable
}

func (last lastReports) decode(group uint64, text []byte) (*report, error) {
	if d, ok := last[group]; ok && d.text == string(text) {
		return d.report, nil
	}
	got := new(report)
	if err := json.Unmarshal(text, got); err != nil {
		return nil, err
	}
	last[group] = decodedReport{string(text), got}
	return got, nil
}

// receive gives a frame of a trunk to its replica, and returns that. It drops a frame for an id that this node does not have, so that an
// emptied node gets nothing meant for its old one.
func (h *Hub) receive(name string, kind byte, payload []byte, last lastReports) (*replica, error) {
	a, payload, err := decodeAddress(payload)
	all := h.all()
	i := slices.IndexFunc(all, func(r *replica) bool { return r.id == a.to && uint64(r.cfg.Group) == a.group })
	if err != nil || i < 0 {
		return nil, err
	}
	r := all[i]
	var take func(*peer)
	switch kind {
	case frameBeat:
		env, m, err := decodeBeat(a, payload)
		if err != nil {
			return nil, err
		}
		take = func(p *peer) { r.receiveMessageLocked(p, env, m) }
	case frameReport:
		decoded, err := last.decode(a.group, payload)
		if err != nil {
			return nil, err
		}
		take = func(p *peer) {
			got := *decoded
			got.Settings = p.report.Settings
			r.receiveReportLocked(p, &got)
		}
	default:
		return nil, nil
	}
	r.visit(func() { // raft copes with a loss, and reports are repeated
		if p := r.peers[a.from]; p != nil && p.name == name {
			take(p)
		}
	})
	return r, nil
}
