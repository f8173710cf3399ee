package bridge

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/state"
)

const (
	// countTimeout limits the wait for other brokers to count backlogs, and countsAtOnce the links that ask at the same time.
	countTimeout = 3 * time.Second
	countsAtOnce = 16
	// idleTime is longer than most round trips, so a link that works off a backlog forwards something in that time.
	idleTime = 300 * time.Millisecond
)

// Future holds the settings of a virtual host after a change.
type Future struct {
	Access    *access.State
	Inventory state.Inventory
}

// Backlog is a queue of a link whose messages the link would no longer forward.
type Backlog struct {
	Link Key
	// Queue is empty for an MQTT session at another broker.
	Queue string
	// At is the URI of the queue's broker without credentials, or empty for the link's own virtual host.
	At string
	// Deleted is false if the queue stays, with its messages.
	Deleted  bool
	Messages int64 // or Unknown
	// InUse says that the link consumes from the queue. Another broker does not count the messages that the link has received.
	InUse bool
	// Count asks the broker at At for the number of ready messages. It is nil if that cannot tell. The queue then counts as empty
	// while its link is idle.
	Count func(context.Context, *Attempt) (int64, error)
}

// Collector is a [Link] for which messages wait in queues of its own.
type Collector interface {
	// Abandons returns the queues that the link would no longer read, and leaves their messages uncounted. The link has not run.
	Abandons(vh *broker.VHost, key Key, next *Future) ([]Backlog, error)
}

// Backlogs returns the queues that the links of a virtual host would abandon after a change. It changes nothing, but may connect to their
// sources.
func (s *Supervisor) Backlogs(ctx context.Context, vh *broker.VHost, next *Future) (all []Backlog, _ error) {
	jobs := make(map[Key]*job)
	for _, r := range s.currentRunners() {
		jobs[r.key] = r.wantedJob()
	}
	plans := make(map[Key]*Plan)
	for _, p := range s.plansOf(vh) { // a paused link has no job
		if link, ok := p.Link.(Collector); ok {
			some, err := link.Abandons(vh, p.Key, next)
			if err != nil {
				return nil, err
			}
			all, plans[p.Key] = append(all, some...), &p
		}
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	var counting sync.WaitGroup
	turns := make(chan struct{}, countsAtOnce)
	for i := range all {
		b := &all[i]
		if b.Messages = Unknown; b.At == "" {
			b.Messages = 0
			if q := vh.QueueNamed(b.Queue); q != nil {
				b.Messages = int64(vh.MessagesIn(q))
			}
		} else if j := jobs[b.Link]; j != nil {
			turns <- struct{}{}
			counting.Go(func() {
				defer func() { <-turns }()
				if b.Count != nil {
					s.count(ctx, b, plans[b.Link], j)
				} else if j.isIdle(ctx) {
					b.Messages = 0
				}
			})
		}
	}
	counting.Wait()
	return all, nil
}

func (s *Supervisor) plansOf(vh *broker.VHost) (all []Plan) {
	s.planning.Lock()
	defer s.planning.Unlock()
	for _, planner := range s.cfg.Planners {
		plans, _ := planner(s.cfg.Broker, vh)
		all = append(all, plans...)
	}
	for i := range all {
		all[i].host = vh
	}
	return all
}

// count leaves the number of messages unknown if the source does not answer. It uses a job of its own, so that the link's status stays.
func (s *Supervisor) count(ctx context.Context, b *Backlog, plan *Plan, running *job) {
	a, err := newAttempt(ctx, s, newRunner(s, plan.Key).newJob(plan))
	if err != nil {
		return
	}
	defer a.end()
	defer context.AfterFunc(ctx, a.end)()
	var ready int64
	if s.contain(func() (err error) { ready, err = b.Count(ctx, a); return err }) != nil {
		return
	}
	if b.Messages = ready; b.InUse {
		b.Messages += int64(running.meter.Status().Pending)
	}
}

// isIdle reports whether a link runs, and gets no message for idleTime.
func (j *job) isIdle(ctx context.Context) bool {
	before := j.meter.Status()
	return before.State == forward.Running && chans.Sleep(ctx, idleTime) && j.meter.Status() == before
}

// BacklogAt returns the backlog of a queue at the first of some alternatives that answers.
func BacklogAt(key Key, queue string, uris ...spec.URI) Backlog {
	b := Backlog{Link: key, Queue: queue, InUse: true}
	if u := uris[0]; len(uris) > 1 || !u.IsLocal() || u.VHost != key.VHost {
		b.At = u.String()
	}
	b.Count = func(ctx context.Context, a *Attempt) (int64, error) {
		conn, _, err := a.Dial(ctx, Source, uris)
		if err != nil {
			return 0, err
		}
		defer conn.Close()
		conn.SetTimeout(client.CallTimeout)
		_, found, err := findSourceQueue(conn, []sourceQueue{{Name: queue}})
		if found == nil {
			return 0, err
		}
		return int64(found.MessageCount), nil
	}
	return b
}

// shovelIn returns the settings that a shovel would have, or nil if it would be deleted.
func (f *Future) shovelIn(key Key) (*spec.Shovel, error) {
	p, ok := f.Access.VHostParameter(key.VHost, spec.ShovelComponent, key.Name)
	if !ok {
		return nil, nil
	}
	settings, err := spec.ParseShovel(p.Value)
	return &settings, err
}

// Abandons implements [Collector]. A deleted shovel also deletes the queues that its earlier settings have left in this broker.
func (s *shovel) Abandons(vh *broker.VHost, key Key, future *Future) (all []Backlog, _ error) {
	next, err := future.shovelIn(key)
	var queues sourceQueues
	if err := cmp.Or(err, queues.load(vh, sourceQueuesKey(key))); err != nil {
		return nil, err
	}
	left := s.Sources()
	if next != nil && next.MQTT == nil {
		left = s.Leaves(&shovel{Shovel: *next})
	}
	for i, q := range queues.all() {
		reaches := func(u spec.URI) bool { return brokerOf(u) == q.Broker && (next == nil || u.VHost == q.VHost) }
		u := spec.LocalURI(q.VHost)
		if at := slices.IndexFunc(left, reaches); at >= 0 {
			u = left[at]
		} else if next != nil || q.Broker != "" {
			continue
		}
		u.VHost = q.VHost
		b := BacklogAt(key, q.Name, u)
		b.Deleted, b.InUse = next == nil, i == 0
		all = append(all, b)
	}
	return all, nil
}

// Abandons implements [Collector].
func (b *mqttBridge) Abandons(vh *broker.VHost, key Key, future *Future) (all []Backlog, _ error) {
	next, err := future.shovelIn(key)
	if err != nil {
		return nil, err
	}
	ends := next == nil || next.MQTT == nil
	if ends {
		for _, name := range b.queues.all() {
			all = append(all, Backlog{Link: key, Queue: name, Deleted: name == b.queues.session})
		}
	}
	stored, err := vh.LoadState(filtersKey(key, Destination))
	if err != nil {
		return nil, err
	}
	var remote sessionFilters
	_ = json.Unmarshal(stored, &remote) // a bridge that has never connected has none, and so no session
	collects := remote.Session != "" && slices.ContainsFunc(b.MQTT.In, func(r spec.TopicRule) bool { return r.QoS > 0 })
	if collects && (ends || len(b.Leaves(&mqttBridge{Shovel: *next})) > 0) {
		all = append(all, Backlog{Link: key, At: b.Destination.URIs[0].String(), Deleted: ends})
	}
	return all, nil
}
