package relay

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// Config says how the other nodes are reached.
type Config struct {
	// DialClient connects to a node for AMQP and MQTT clients, and DialHTTP for requests.
	DialClient, DialHTTP func(ctx context.Context, node string) (net.Conn, error)
	Logger               *slog.Logger
}

// Leader identifies another node during one term of its leadership.
type Leader struct {
	Name string
	// Group is the raft group that it leads.
	Group int
	// Changed is closed when the leader or its term changes. It is nil for a request to a node in any role.
	Changed <-chan struct{}
	// Current returns the group's leader, or "" if none is known, and its next Changed. With it, links outlast a short time without a leader.
	Current func() (name string, changed <-chan struct{})
}

// leadership is a node's lead of a group, through any gaps in which this node knows no leader.
type leadership struct {
	node  string
	group int
}

// leaderlessTimeout is how long links stay open while no leader is known. This node may only be cut off, while the term goes on.
const leaderlessTimeout = 15 * time.Second

// changeGrace is how long a former leader's final output may take to reach its client.
const changeGrace = 100 * time.Millisecond

// Relay is the relaying side of a node. It is safe for concurrent use.
type Relay struct {
	cfg       Config
	transport *http.Transport
	open      context.Context // ends with Close
	close     context.CancelFunc
	watchers  sync.WaitGroup

	mu struct {
		sync.Mutex
		leads    map[<-chan struct{}]context.Context // by Leader.Changed; each ends when its channel is closed
		links    map[leadership]context.Context      // see untilReplaced
		paths    map[string]*path                    // by node
		stopping bool                                // new clients are refused
	}
}

// New returns a relay.
func New(cfg Config) *Relay {
	r := &Relay{cfg: cfg}
	r.mu.leads = make(map[<-chan struct{}]context.Context)
	r.mu.links = make(map[leadership]context.Context)
	r.mu.paths = make(map[string]*path)
	r.open, r.close = context.WithCancel(context.Background())
	r.transport = r.newTransport()
	return r
}

// Close ends all links and requests as a change of leader does. It does not wait for them.
func (r *Relay) Close() {
	r.mu.Lock()
	r.mu.stopping = true
	r.close()
	r.mu.Unlock()
	r.watchers.Wait()
}

// whileLeading returns a context that ends when the leader changes or the relay is closed. All clients of a leader share one goroutine.
func (r *Relay) whileLeading(to Leader) context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open.Err() != nil || to.Changed == nil {
		return r.open
	}
	if r.mu.leads[to.Changed] == nil {
		leads, cancel := context.WithCancel(r.open)
		r.mu.leads[to.Changed] = leads
		r.watchers.Go(func() {
			select {
			case <-to.Changed:
			case <-r.open.Done():
			}
			cancel()
			r.mu.Lock()
			delete(r.mu.leads, to.Changed)
			r.mu.Unlock()
			r.transport.CloseIdleConnections()
		})
	}
	return r.mu.leads[to.Changed]
}

// untilReplaced returns a context that ends when another leader is known, none has been for leaderlessTimeout, or the relay is closed.
// A node that begins another term closes the clients of its last one itself.
func (r *Relay) untilReplaced(to Leader) context.Context {
	if to.Current == nil {
		return r.whileLeading(to)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open.Err() != nil {
		return r.open
	}
	key := leadership{to.Name, to.Group}
	if r.mu.links[key] == nil {
		leads, cancel := context.WithCancel(r.open)
		r.mu.links[key] = leads
		r.watchers.Go(func() {
			defer cancel()
			r.awaitReplacement(to)
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(r.mu.links, key)
		})
	}
	return r.mu.links[key]
}

func (r *Relay) awaitReplacement(of Leader) {
	var timeout <-chan time.Time
	for {
		name, changed := of.Current()
		switch {
		case name == of.Name:
			timeout = nil
		case name != "":
			return
		case timeout == nil:
			timeout = time.After(leaderlessTimeout)
		}
		select {
		case <-changed:
		case <-timeout:
			return
		case <-r.open.Done():
			return
		}
	}
}

// afterChange calls f once changeGrace has passed after leads has ended. f may still be called after stop.
func afterChange(leads context.Context, f func()) (stop func() bool) {
	return context.AfterFunc(leads, func() { time.AfterFunc(changeGrace, f) })
}
