package relay

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

const (
	// After a failed dial, clients get its error for a time that doubles from minBackoff to maxBackoff.
	minBackoff = 25 * time.Millisecond
	maxBackoff = time.Second
	// closeTimeout is how long a stopping node waits for the last acks and confirms, and the closing handshakes.
	closeTimeout = 4 * frontend.LingerTimeout
)

var errStopping = errors.New("this node is stopping")

// path is the state of the way to one node. The relay's lock guards it.
type path struct {
	session *session      // the latest, which may have ended; or nil
	dialing chan struct{} // closed when the latest dial has ended; nil before the first

	failure error // of the last dial
	backoff time.Duration
	retryAt time.Time
}

func (p *path) hasSession() bool { return p.session != nil && !p.session.mux.IsClosed() }

// reach returns the session with a node. Callers share one dial, which outlasts ctx.
func (r *Relay) reach(ctx context.Context, node string) (*session, error) {
	for ctx.Err() == nil {
		s, dialed, err := r.findSession(node)
		if dialed == nil {
			return s, err
		}
		select {
		case <-dialed:
		case <-ctx.Done():
			if err != nil {
				return nil, err
			}
		}
	}
	return nil, fmt.Errorf("connect to node %s: %w", node, ctx.Err())
}

// findSession returns the session with a node. Without one it returns the last failure, if any, and the end of a dial, if one is allowed.
func (r *Relay) findSession(node string) (_ *session, dialed <-chan struct{}, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.paths[node] == nil {
		r.mu.paths[node] = new(path)
	}
	p := r.mu.paths[node]
	switch {
	case r.mu.stopping:
		return nil, nil, errStopping
	case p.hasSession():
		return p.session, nil, nil
	case time.Now().Before(p.retryAt):
		return nil, nil, p.failure
	case p.dialing == nil || chans.Closed(p.dialing):
		done := make(chan struct{})
		p.dialing = done
		r.watchers.Go(func() {
			defer close(done)
			r.dial(node, p)
		})
	}
	return nil, p.dialing, p.failure
}

// dial connects to a node and records the result.
func (r *Relay) dial(node string, p *path) {
	conn, err := r.cfg.DialClient(r.open, node)
	var s *session
	if err == nil {
		s, err = newSession(conn, true)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.failure = err; err != nil {
		p.backoff = min(max(2*p.backoff, minBackoff), maxBackoff)
		p.retryAt = time.Now().Add(p.backoff)
		return
	}
	p.session, p.backoff, p.retryAt = s, 0, time.Time{}
	r.watchers.Go(func() {
		defer context.AfterFunc(r.open, func() { s.mux.Close() })()
		s.run(nil)
	})
}

// Check reports why clients cannot be relayed to a node, or nil if they can. It costs one round trip on the clients' connection.
// ctx must have a deadline.
func (r *Relay) Check(ctx context.Context, node string) error {
	s, err := r.reach(ctx, node)
	if errors.Is(err, errStopping) { // no fault of the path, and no reason for the leader to give way
		return nil
	} else if err != nil {
		return err
	}
	if err := s.probe(ctx); err != nil {
		return fmt.Errorf("node %s does not answer on the connection for clients: %w", node, err)
	}
	return nil
}

// Drain refuses new clients, has the leaders close the others as they would for their own stop, and waits for that. The clients have up
// to wait for their acks.
func (r *Relay) Drain(wait time.Duration) {
	ctx, cancel := context.WithTimeout(r.open, wait+closeTimeout)
	defer cancel()
	var draining sync.WaitGroup
	defer draining.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.stopping = true
	for _, p := range r.mu.paths {
		if s := p.session; p.hasSession() {
			s.notices.send(notice{kind: noticeDrain, value: uint32(min(wait.Milliseconds(), math.MaxUint32))})
			draining.Go(func() {
				for s.hasStreams() && chans.Await(ctx, s.emptied) {
				}
			})
		}
	}
}
